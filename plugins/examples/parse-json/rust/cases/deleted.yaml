name: a deleted record takes its key's history with it
records:
  - {key: a, value: '{"name": "Ada"}'}
  - {key: a, value: '{"name": "Ada", "deleted" : true}'}
  - {key: b, value: '{"deleted": true}'}
  - {key: b, value: '{"deleted": false}'}
expect: {drop: 0..2}
---
name: everything else is kept
records:
  - {key: a, value: '{"deleted": "true"}'}
  - {key: b, value: '{"Deleted": true}'}
  - {key: c, value: '{"parent": {"deleted": true}}'}
  - {key: d, value: '{"deleted": true'}
  - {key: e, value: not JSON}
  - {key: f, tombstone: true}
