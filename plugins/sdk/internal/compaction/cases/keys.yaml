# Records are numbered from 0. A record is superseded if a later one has the same key.
# The node drops those (drop_superseded). Records that "expect" does not list must be kept.
name: the latest record of each key survives
records:
  - {key: a, value: old, times: 2}
  - {key: b, value: deleted}
  - {key: a, value: new}
  - {key: b, tombstone: true}
expect:
  drop: 0..2
---
name: one customer is erased
settings: {prefixes: [customer/42/]}
records:
  - {key: customer/42/address, value: Berlin}
  - {key: customer/421/address, value: Zürich}
  - {key: customer/42/email, value: ada@example.com}
expect:
  drop: [0, 2]
---
name: an empty prefix is rejected
settings: {prefixes: [""]}
error: E_CONFIG
