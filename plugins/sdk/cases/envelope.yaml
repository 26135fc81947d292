# The node blocks decisions that violate the topic's safety limits, which "envelope" sets here.
# "cut" lists the blocked segments by limit: ER3 protects offsets that a consumer group has not
# read, and ER4 enforces the minimum age and size. docs/reference/policies.md lists all limits.
name: segments that a protected group has not read do not expire
partition: {protected: 2500}
segments:
  - {age: 60d, times: 4}
  - {age: 0s, where: active}
expect:
  expire: 0..3
envelope:
  cut: {ER3: 2..3}
---
name: segments younger than the minimum age do not expire
segments:
  - {age: 60d}
  - {age: 50d}
  - {age: 0s, where: active}
expect:
  expire: 0..1
envelope:
  min_age: 55d
  cut: {ER4: 1}
