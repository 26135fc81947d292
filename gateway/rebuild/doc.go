// Package rebuild restores a cluster from its bucket alone, using the newest control database
// snapshot, the later changes and a listing of the objects.
//
// It refuses from a read-only pass, which is all that DryRun does. It then takes the claim, which
// fences the previous node, reads again, and fills the store in one final transaction, so an
// interrupted run can be repeated.
//
// # Steps
//
//  1. Replay the commit log of object-first topics.
//  2. Replay the newest snapshot and the later changes (docs/internals/format/control-objects.md). Raise each
//     log start offset to the value in the partition's newest segment metadata.
//  3. Read all segment metadata objects, and add the completely uploaded segments that the snapshot
//     does not list as finished. An object counts as corrupt only if two reads fail identically;
//     inconsistent reads abort the rebuild.
//  4. Regenerate lost metadata objects, and let plan.Judge decide which segments belong to each log.
//     It keeps those on both sides of missing offsets.
//  5. Choose a leader epoch higher than any that the old node could have used, allowing for
//     restarts and purges that the bucket did not record.
//  6. Lower committed offsets that are beyond the log end to the log end.
//  7. Mark segments below the log start offset for deletion, without reporting them as lost.
//     Without a valid snapshot, recently trimmed records can reappear.
//  8. Restore a topic that has records but is absent from the replayed metadata with default
//     settings, unless the metadata shows its deletion.
//  9. Derive the verdict, and suspend deletion if any setting may be wrong
//     (gateway/internal/suspension).
//
// Afterwards, each partition opens an empty local log at the end of its remote segments, with their
// leader epochs and producer state.
//
// A promotion with Options.KeepDatabase takes the result of step 2, apart from the segments, from the surviving
// control database: see keep.go and the rules of gateway/internal/promotion.
//
// # Lost objects
//
// A missing or corrupt metadata object is regenerated from the segment's records. Such a segment
// never replaces a more compacted one with the same offsets, so deleted keys do not reappear. If the
// records are damaged too, their intact batches become new segments (damaged.go).
//
// A rebuild also restores the sequence numbers of idempotent producers. If retention or a trim
// deletes a partition's last uploaded segment, they are kept under producers/ in the bucket for a
// day.
//
// If lost commit-log objects leave a partition's end offset unknown, its offsets skip ahead by 2^30
// so that none is reused.
//
// A rebuild lowers committed offsets that are beyond the recovered log end, and raises those below
// the log start. If commit-log objects are lost, it takes the lower of the offsets in the last
// metadata snapshot and in the remaining objects.
package rebuild
