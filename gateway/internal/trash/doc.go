// Package trash keeps the records that a person has removed in the bucket, so that package undo can restore them.
//
// A removal takes its usual course: clients see it at once, and the segments' rows are deleted. Only their objects
// stay, under their own keys, because a [Manifest] names them. A manifest is an object with the parts of
// segments that served a range of one partition. The leader has already applied the lineage and the seal to them,
// so they hold no discarded record. Each topic with manifests has a [Topic] document in the control database,
// which spares all other topics a listing. docs/internals/format/trash.md has both formats.
//
// The manifests are not documents, because those reach the bucket only with a snapshot, and a retention policy
// removes records all day.
//
// # Rules
//
//   - TRASH-1: The document and the manifest are in the bucket before the removal is stored. A removal that fails
//     therefore leaves a manifest of live records, which is not offered, and whose expiry deletes no live segment.
//   - TRASH-2: Partitions, the collector of deleted topics and the sweep ask [Bin.Unkept] before they delete a
//     segment's objects. Only an erase request does not, because it has applied TRASH-9. --free-space empties the
//     trash instead, and spares only [Bin.Pinned].
//   - TRASH-3: A manifest expires by the earlier of the node's and the store's clock. None does under a legal hold or
//     while deletion is suspended, and those of a restore last as long as it runs.
//   - TRASH-4: A manifest outlasts the objects that only it names, and a document outlasts its manifests.
//   - TRASH-5: Compaction removes no tombstone from a history that has trash, where the deleted value may be.
//   - TRASH-6: A deletion takes effect for clients before its upload, through control.DeletedMark. From then on the
//     topic acknowledges no record and removes none, and TRASH-1 applies to the deletion of its row. Restores and
//     erase requests wait for that.
//   - TRASH-7: A trim or purge fails while an open transaction or replication keeps part of it out of the trash,
//     unless the loss was accepted. Its preview names that obstacle. A trim that carries its preview's gap also fails
//     if the trash would lack other offsets that the leader or the WAL still has, whatever the cause.
//   - TRASH-8: A transaction that has staged a group offset in a partition delays its deletion or purge, like one
//     that has records there. Otherwise a restored group would process that transaction's input again.
//   - TRASH-9: An erase request keeps the other records of a readable segment restorable. It uploads a rewrite, which
//     has no row, and overwrites the manifests before the original is deleted. In a live history the rewrite ends at
//     or below the log start, because a rebuild would otherwise adopt it in place of live segments. Only the
//     controller overwrites a manifest, and only the version that it has read.
//   - TRASH-10: Only the undo of a trim or an expiry moves groups back to the records that they had not read.
//   - TRASH-11: A repair restores only trash that no erase request can have reached, and never replaces a readable
//     manifest or deletes one.
//   - TRASH-12: No rewrite of a live segment costs a concurrent removal its trash. The removal checks its segments
//     after storing its manifest, and an erase request waits for the removals that are in flight after its rewrites.
package trash
