name: only addresses are masked
partition: {uncompacted: true}
records:
  - {value: ada@example.org invited bob+news@example.org, after: {value: "*** invited ***"}}
  - {value: meet @ noon}
  - {key: a, tombstone: true}
---
name: a compacted topic still loses its superseded records
records:
  - {key: a, value: ada@example.org}
  - {key: a, tombstone: true}
expect: {drop: 0}
