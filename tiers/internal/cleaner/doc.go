// Package cleaner implements log compaction independently of where segments are stored.
//
// A pass consists of rounds, each covering as many dirty records as fit the key map:
//
//  1. Map finds the surviving record of each dirty key.
//  2. Decide marks the records to remove, from the log start on. It writes nothing.
//  3. Rewrite applies the marks to each group of segments that Groups returns.
//
// A pass with a policy uses DecideAll for steps 1 and 2. It covers the whole log in
// one round regardless of the number of keys. On an uncompacted topic, it changes only what the
// policy drops or replaces, and aborted records if the policy can replace. It skips the segments there in
// which no verdict can have changed (Examined). A Schedule decides when a policy needs a pass.
//
// The caller must install the groups in offset order. A key's survivor is then removed only after
// all other records of the key, so an interrupted round never exposes an older value.
//
// On other topics, Pass.Merge uses the same commit to replace runs of small remote segments, whose
// batches it copies unchanged. A MergePlan selects the runs, and a Merger decides when.
//
// # Rules
//
// Package partition shares the work of enforcing these rules. docs/reference/policies.md has the limits on
// policies (EC1 to EC5).
//
//   - CMP-K1: A record is removed if another record is the survivor of its key, or if it is a
//     tombstone past its delete horizon.
//   - CMP-K2: The first pass that keeps a tombstone writes the delete horizon, the time at which
//     the tombstone expires, into its batch. Only a later pass removes the tombstone.
//   - CMP-K3, CMP-K4: Compaction preserves offsets, record order, producer sequence numbers, leader
//     epochs and the log end offset.
//   - CMP-K5: Aborted records are removed. A transaction marker expires like a tombstone once its
//     transaction's batches are gone, except in the untiered partitions of a cluster. Nothing at or
//     above the last stable offset changes.
//   - CMP-K6: A running pass is abandoned after a truncation, a purge, a leader change or a change
//     of settings.
//   - CMP-K7: A rewritten remote segment replaces its sources in one transaction and has a higher
//     generation. A rebuild keeps the newest complete generation and deletes the others. The node
//     writes a metadata snapshot to the bucket before a tombstone expires and after a policy
//     drops a survivor. If a rewritten object is then lost, a rebuild reports a gap instead of
//     restoring deleted keys from the old segments.
//   - CMP-K8: No replica of an untiered partition removes the last record of a key while another
//     replica has an older record of that key.
//   - CMP-K10: A rewritten segment becomes durable first, then visible, and only then are the old
//     segments deleted. The bucket is updated before the local disk. A local segment that is older
//     than its rewrite in the bucket is never served or uploaded, and is evicted. Disabling remote
//     storage deletes a rewrite only after every follower has copied the log again.
//   - CMP-K12: A reader reaches the log end even if compaction removed the last records. An
//     unreadable segment is an error, never an empty result.
//   - CMP-K13: Plain compaction keeps the newest record of a partition, because some clients find
//     the end of a log only by its records. A policy or an erase request may remove it.
//   - CMP-K14: Before the first rewrite that plain compaction could not repeat, the topic is marked.
//     Such a rewrite replaces records, applies a policy to an uncompacted topic, or serves an erase
//     request. A rebuild then never puts a segment of unknown generation in the place of another.
//   - CMP-K15: An erase request removes exactly the matching records that were written before it.
//   - CMP-K16: An object-first partition is rewritten only below the start of its write-ahead log,
//     from which replicas and readers could otherwise get the old records again.
//   - CMP-K17: An erase request that removes a key's survivor also removes the key's other records from
//     before the request, even if it is interrupted. This is the only exception to CMP-K15.
//   - CMP-K18: An erase request keeps and counts the records of the log that it cannot decode. In a copy
//     that no reader needs, such a record counts as a match.
//
// # Resources
//
// The key map takes 30 bytes per key, or 40 if a timestamp or header selects the survivor. A pass
// reserves 48 bytes for each offset that it must map, up to all of cleaner.map_bytes. With a policy,
// keys that do not fit are split by hash into shards, all of which are evaluated before anything is
// rewritten. A node runs two policies at once, including shadow policies. Temporary files may take
// half of the free disk space, or one segment, for which the node evicts others.
//
// A segment is rewritten only to remove records, to write a tombstone's expiry time or to merge it.
// With time-based retention, segments are merged only if their newest timestamps differ by less than
// a quarter of retention.ms. A pass merges adjacent segments up to segment.bytes if it rewrites them
// anyway, or if they are smaller than a quarter of that, but never across the seal.
//
// A failed pass is retried after cleaner.check_interval, and the delay doubles up to 256 times that.
// An interrupted pass keeps the segments that it has rewritten. An expired tombstone is removed even
// on an idle partition.
//
// # Publishing
//
// After a policy has dropped or replaced records in the bucket, the pass is in the state
// "publishing" until a metadata snapshot records the result. A snapshot holds the whole cluster, so
// the partitions of a node share one. Background passes wait for it until no other pass has finished
// for one cleaner.check_interval, and for at most 20 such intervals. On each leader, an operator's
// request normally needs at most one snapshot before its rewrites and one after them. It needs more
// if tombstones expire, or if the leader finishes no pass for 20 intervals.
//
// # Failed excisions
//
// An excision (tiers/partition/excision.go) enforces CMP-K8, and needs every replica:
//
//   - If one is out of sync, or has not fetched since the election, the records are kept and
//     reported as deferred. The leader tries again every 15 minutes.
//   - If a follower fails to remove them, the pass fails with its error and is retried. Superseded
//     records are still removed.
//   - If the leader changes, the new leader's next pass with all replicas in sync finishes an
//     excision that any replica has stored. Until then, a failover can expose the records.
//   - A follower that missed an excision, because it was unassigned or restored from a backup,
//     leaves the in-sync replicas and copies the leader's log again. If several do, acks=all writes
//     can fail until enough have rejoined.
package cleaner
