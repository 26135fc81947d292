// Package relay serves fetches on a node that does not lead the partition.
//
// The leader decides what a fetch may read, and the records come from as near as possible. A fetch
// sends each of its leaders one request for the locations of all its partitions, and then another
// that waits until one of them changes. It reads the records from this node's replica, or from the
// bucket if the leader is in another rack, and otherwise through the leader. Before it responds, the
// leaders confirm that the records were not purged, deleted or rewritten in the meantime (R17).
//
// The messages need format.NearbyReads. docs/internals/format/peers.md describes them.
package relay
