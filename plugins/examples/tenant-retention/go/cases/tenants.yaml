name: each tenant has its own retention
partition: {uncompacted: true}
dataset: {acme: 7, globex: 365, 42: 7}
records:
  - {age: 8d, value: '{"tenant": "acme"}'}
  - {age: 6d, value: '{"tenant": "acme"}'}
  - {age: 8d, value: '{"tenant": "globex"}'}
  - {age: 8d, value: '{"tenant": 42}'}
  - {age: 900d, value: '{"tenant": "initech"}'}
  - {age: 900d, value: '{}'}
  - {age: none, value: '{"tenant": "acme"}'}
expect: {drop: [0, 3]}
---
name: a mistake in the table is not taken for zero days
dataset: {acme: a week}
records: [{key: a, age: 1d, value: '{"tenant": "acme"}'}]
error: not a number of days
