name: the last record of each account and month outlives the others
now: 2027-03-15
partition: {uncompacted: true}
records:
  - {key: a, timestamp: 2020-02-29}
  - {key: a, timestamp: 2020-03-31}
  - {key: a, timestamp: 2024-02-29T23:59:59Z}
  - {key: a, timestamp: 2024-02-28}
  - {key: quiet, timestamp: 2024-02-03}
  - {key: quiet, timestamp: 2024-02-10}
  - {key: a, timestamp: 2024-03-01}
  - {key: a, timestamp: 2027-02-12}
  - {key: a, timestamp: 2027-02-14}
  - {key: a, timestamp: 2027-02-15}
  - {key: a, age: none}
expect: {drop: [0, 3..4, 7]}
