// Package erase carries out erase requests, which remove the records of given keys from a topic. A
// group is one request for several topics, in which the list can also be compared with headers and fields.
//
// A request is a document in the control database, with the end of each partition at the time of the
// request. Its keys are stored only as hashes, in a data set. A single node, or the controller of a
// cluster, advances all requests. Every step can be repeated, so a request resumes after a crash, a
// failover or a rebuild from whatever state the control database has.
//
// # States
//
//  1. Preparing: release 0.3.0 has recorded the request, and its data set may be missing.
//  2. Rewriting: each leader rewrites the segments that serve its log and have a matching record.
//     Consumers then no longer get the records.
//  3. Cleaning: the other copies are removed. These are the local segments of all replicas, the
//     objects that do not serve a log, the objects of the write-ahead log, and finally each node's
//     commit journal and caches, which the earlier ones could fill again.
//  4. Finishing: a snapshot records the rewrites in the bucket, and the data set is deleted. A rebuild
//     before that snapshot returns to an earlier state, so the set must outlast it.
//  5. Complete, or abandoned if the topic or the data set no longer exists. A part of a group is
//     incomplete if it has kept undecodable records that the user did not accept.
//
// Cleaning does not track where copies are. It looks for them: by structure on disk, where a stale
// segment is evicted, and by content in the bucket, where an object is deleted only if it holds a
// matching record.
package erase
