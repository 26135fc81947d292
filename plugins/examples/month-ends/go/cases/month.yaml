name: month ends outlive the other days
now: 2027-03-15
partition: {uncompacted: true}
records:
  - {timestamp: 2020-02-29}
  - {timestamp: 2020-03-31}
  - {timestamp: 2024-02-28}
  - {timestamp: 2024-02-29T23:59:59Z}
  - {timestamp: 2024-03-01}
  - {timestamp: 2027-02-12}
  - {timestamp: 2027-02-14}
  - {age: none}
expect: {drop: [0, 2, 4..5]}
