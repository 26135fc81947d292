// Package suspension keeps retention, compaction and the sweep from deleting on a guess after a rebuild.
//
// What a topic deletes depends on its own settings and on the node's defaults, and a rebuild can be
// wrong about both. It can judge the first, so it suspends the topics whose metadata is in doubt. It
// cannot judge the second, because the node may start with another configuration than the rebuild
// had. It therefore leaves the old defaults in the [Record], and each node compares them with its own
// before it opens a partition.
//
// # Rules
//
//   - U1: A suspension is stored before the node that needs it opens a partition, and survives restarts
//     and rebuilds. Only an operator ends it.
//   - U2: A node's first start after a rebuild suspends the restored topics from which its defaults
//     would delete more than the recorded ones.
//   - U3: A suspended topic neither expires nor is compacted, and the sweep deletes no records while
//     there is one. Eviction, and deletions that a user requests, continue.
//
// # Causes
//
//   - If metadata is missing, corrupt or in doubt, all topics are suspended.
//   - The same holds if the bucket has another name or endpoint, and was not copied after a single
//     node's clean stop, because a later legal hold could be missing.
//   - So are they if a start cannot read the metadata that would show an outdated control database.
//   - If a node's defaults delete more than the recorded ones, the topics that inherit them are
//     suspended.
//   - If the bucket records no defaults, as below format level 4, a topic is suspended if it deletes
//     anything and inherits a default that the node does not configure.
package suspension
