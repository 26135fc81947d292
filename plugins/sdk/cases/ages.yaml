# Tests the decisions for segments of different ages. Segments are numbered from 0, the oldest.
# "where" is disk, bucket, both or active. Segments that "expect" does not list must be kept.
segments:
  - {age: 40d, where: bucket, times: 2}
  - {age: 35d}
  - {age: 20d, where: bucket}
  - {age: 2d, times: 2}
  - {age: 12h}
  - {age: 6h, where: disk}
  - {age: 1m, where: active}
expect:
  expire: 0..2
  drop-local: 4..5
---
name: segments after a kept one do not expire
segments:
  - {age: 40d}
  - {age: none}
  - {age: 39d}
  - {age: -1h, where: disk, with: [uploading]}
expect:
  expire: 0
  drop-local: 2
envelope:
  cut: {ER5: 2} # the node evicts oldest first, and segment 1 stays on disk
