// Package erase carries out erase requests, which remove the records whose key, header or field is in a
// list. Every route makes the same kind of request, and only this package decides how one ends.
//
// A request has a part for each topic: a document in the control database, with the end of each partition at
// the time of the request. Its list is stored only as hashes, in a data set. A single node, or the controller of a
// cluster, advances all requests. Every step can be repeated, so a request resumes after a crash, a
// failover or a rebuild from whatever state the control database has.
//
// # States
//
//  1. Preparing: release 0.3.0 has recorded the request, and its data set may be missing.
//  2. Rewriting: each leader searches its log, and rewrites the segments that serve it and have a
//     matching record. Consumers then no longer get the records.
//  3. Cleaning: the other copies are removed. These are the local segments of all replicas, the
//     objects that do not serve a log, the objects of the write-ahead log, and finally each node's
//     commit journal and caches, which the earlier ones could fill again.
//  4. Finishing: a snapshot records the rewrites in the bucket, and the data set is deleted. A rebuild
//     before that snapshot returns to an earlier state, so the set must outlast it.
//  5. Complete, or abandoned if the data set is lost or the topic was deleted without trash. A part is incomplete
//     if it has kept undecodable records that the user did not accept, or findings that the user did not dismiss.
//
// Cleaning does not track where copies are. It looks for them: by structure on disk, where a stale
// segment is evicted, and by content in the bucket, where an object is deleted only if it holds a
// matching record.
//
// # Invariants
//
// A part finishes only if each of these is known to hold no selected record:
//
//   - ERASE-C1: The segments that serve its log. No other copy is removed before them.
//   - ERASE-C2: The files of every node, so a node that is offline delays it.
//   - ERASE-C3: The other objects of its partitions.
//   - ERASE-C4: The objects of the write-ahead log.
//   - ERASE-C5: The commit journals and the caches, which are cleared last.
//   - ERASE-C6: The trash of every topic that has had its name, or from which such a topic was restored.
//     No restore from that trash begins or opens its topic while the part runs.
//   - ERASE-C7: What later leaders have uploaded since the rewrite. Their segments can begin below the log start.
//
// The search examines the records that stay, including those below the log start:
//
//   - ERASE-S1: Only what the user named selects a record. Other readings are counted, and never delete.
//   - ERASE-S2: A finding names a place, and no listed identifier.
//   - ERASE-S3: A part with an open finding is not complete.
//   - ERASE-S4: A leader rewrites only the log that was searched, so an unclean election repeats the search.
//   - ERASE-S5: A possible schema ID is looked up unless the registry is known to lack it. Without an
//     answer, its record counts as if the undecoded bytes held a listed identifier.
package erase
