name: only old records lose the field
records:
  - key: a
    age: 31d
    value: '{"id": 12345678901234567890, "email": "ada@example.org", "note": "a<b"}'
    after: {value: '{"email":"REDACTED","id":12345678901234567890,"note":"a<b"}'}
  - {key: b, age: 29d, value: '{"email": "bob@example.org"}'}
  - {key: c, age: none, value: '{"email": "eve@example.org"}'}
---
name: everything else is unchanged
settings: {field: phone, age_ms: 0}
records:
  - {key: a, value: '{"id": 1, "phone": "REDACTED"}'}
  - {key: b, value: '{"email": "bob@example.org"}'}
  - {key: c, value: '["phone"]'}
  - {key: d, value: not JSON}
  - {key: e, tombstone: true}
---
name: a compacted topic still loses its superseded records
records:
  - {key: a, age: 40d, value: '{"email": "old@example.org"}'}
  - {key: a, value: '{"email": "new@example.org"}'}
expect: {drop: 0}
