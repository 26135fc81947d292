name: custom ages
settings: {drop_local_ms: 7200000, expire_ms: -1}
segments:
  - {age: 400d}
  - {age: 90m}
expect:
  drop-local: 0
---
name: drop_local_ms above expire_ms is rejected
settings: {drop_local_ms: 5, expire_ms: 4}
error: E_CONFIG
---
name: an unknown setting is rejected
settings: {days: 3}
error: E_CONFIG
