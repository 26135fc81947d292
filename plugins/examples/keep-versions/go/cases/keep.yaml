name: the last three versions stay
records:
  - {key: a, times: 5}
  - {key: b, times: 3}
expect: {drop: 0..1}
---
name: a tombstone counts as a version
settings: {versions: 2}
records:
  - {key: a, times: 2}
  - {key: a, tombstone: true}
expect: {drop: 0}
---
name: the latest version cannot be dropped
settings: {versions: 0}
error: versions must be at least 1
