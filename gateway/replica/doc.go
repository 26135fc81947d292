// Package replica replicates partitions from their leaders. One goroutine per leader fetches all
// of its partitions, and each partition's owner applies its response atomically.
//
// The package tracks leaders and per-partition backoff. It reaches leaders through an interface,
// implemented by gateway/kafka or, in tests, by an in-process broker.
//
// # Truncation rules
//
//   - T1: A follower's fetch carries its log end offset and the leader epoch of its last record, if
//     any.
//   - T2: The leader checks a fetch for its leader epoch (FENCED_LEADER_EPOCH,
//     UNKNOWN_LEADER_EPOCH), then for log divergence, then for its offset range
//     (OFFSET_OUT_OF_RANGE). A diverging fetch gets a leader epoch and that epoch's end offset,
//     without records. A follower that requests offsets that are only in the bucket gets
//     OFFSET_MOVED_TO_TIERED_STORAGE and resumes after their segment. A batch that spans the log
//     start is sent whole.
//   - T3: A diverging follower truncates to the end offset of the leader epoch in the response, in
//     its own log or the leader's, whichever is lower. The follower then fetches again.
//   - T4: If the leader reports a divergence but the follower has nothing to truncate, the follower
//     logs an error and retries later.
//   - T5: A follower applies a fetch response only if its log has not been purged, truncated or
//     extended and its leader epoch has not changed since the request.
//   - T6: A new leader records LogEnd as the start offset of its leader epoch, which ends the
//     previous epoch.
//   - T7: Only an unclean election discards committed records. Such a truncation logs an error and
//     invalidates reads in progress by changing the HistoryID.
//   - T8: A truncation updates the log's truncation count, segments, leader epochs, producer state
//     and recovery point in one step.
//   - T9: The leader counts a fetch as replication progress only if the fetch names the leader
//     epoch of the follower's last record and does not diverge.
//   - T10: A waiting fetch is reevaluated whenever its partition changes.
//   - T11: A replica that missed an accepted loss drops those records, and no others, before it leads or
//     follows in a later leader epoch. The leader first takes what running replicas have, unless the log
//     is compacted or the loss only raises its start. It does the same for a gap in the WAL, and
//     the followers copy its result. What a running replica has of a compacted log is set aside.
//   - T12: A follower whose log ends at the leader's log start at its first fetch in an epoch begins
//     again, because the leader cannot tell whether it has diverged.
//   - T13: A follower whose log start is above its leader's, as after a rollback, lowers it before its
//     first fetch. Otherwise the trim would take effect again when it leads.
//
// # Overlapping syncs
//
// With strandline.ack=fsync, a leader sends records while it syncs them, and a follower fetches other
// partitions while it syncs (overlap.go). Each side does so only if the other has announced support on
// that connection. A fetch offset still acknowledges only records that the follower has synced.
//
// # In-sync replicas
//
// The high watermark is the lowest log end offset among the in-sync replicas and the replicas that
// are joining them or eligible (KIP-966). A replica that lags for cluster.replica_lag is out of sync. A follower becomes
// in sync once it reaches the high watermark and the start of the current leader epoch. Fetches
// from before a follower's restart cannot make it in sync (KIP-903), and only the newest connection
// of a node may fetch as a replica.
//
// A stopping node finishes client requests, closes its partitions, and then lets followers catch
// up.
//
// # Differences from Kafka
//
// A Session belongs to its connection, and a fetch leaves it when it is answered, so there are no
// session epochs to check and no forgotten partitions. Fetch errors include the leader's offsets, for
// which a Kafka follower needs up to three more requests, while the leader's state can change.
package replica
