name: only old records lose the field
records:
  - key: a
    age: 31d
    value: '{"id": 12345678901234567890, "email": "ada@example.org", "note": "a<b"}'
    after: {value: '{"id": 12345678901234567890, "email": "REDACTED", "note": "a<b"}'}
  - {key: b, age: 29d, value: '{"email": "bob@example.org"}'}
  - {key: c, age: none, value: '{"email": "eve@example.org"}'}
---
name: everything else is unchanged
settings: {age_ms: 0}
records:
  - {key: a, value: '{"id": 1, "email": "REDACTED"}'}
  - {key: b, value: '{"phone": "555-0100"}'}
  - {key: c, value: '["email"]'}
  - {key: d, value: not JSON}
  - {key: e, tombstone: true}
---
name: a compacted topic still loses its superseded records
records:
  - {key: a, age: 40d, value: '{"email": "old@example.org"}'}
  - {key: a, value: '{"email": "new@example.org"}'}
expect: {drop: 0}
