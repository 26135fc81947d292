// Package offsetbackup copies the committed offsets of groups to the bucket, so that after a rebuild a
// group may read records again but skips none.
//
// Each kind of change reaches the bucket at a different time:
//
//   - A commit that moves forward is written within 5 s. Commits are coalesced, and unchanged
//     offsets are not written.
//   - A commit in a transaction on object-first topics is written with the transaction's records.
//   - A group's first commit, or one that moves backward, on an object-first partition is written
//     before it is acknowledged. If the bucket is unreachable, it times out after 5 s.
//   - On a classic partition or with diskless.ack=commit, that write starts at once, but the client
//     does not wait. The same holds for a deletion through the Kafka protocol. If the machine is
//     lost meanwhile, the group can skip records.
//   - A reset or deletion through the admin API is written before the request returns. If the bucket
//     is unreachable, the change takes effect and the request reports the failure.
package offsetbackup
