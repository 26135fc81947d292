// Package relay serves fetches on a node that does not lead the partition.
//
// The leader decides what a fetch may read, and the records come from as near as possible. A fetch
// sends each of its leaders one request for the locations of all its partitions, and then another
// that waits until one of them changes. It reads the records from this node's replica, or from the
// bucket if the leader is in another rack, and otherwise through the leader. Before it responds, the
// leaders confirm that the records were not purged, deleted or rewritten in the meantime (R17).
//
// The messages need format.NearbyReads. docs/internals/format/peers.md describes them.
//
// # Zone hints
//
// A client with diskless_az is told that a node in its rack leads each object-first partition: the
// real leader if it is there, otherwise a replica, otherwise any node. The hint may be followed by a
// comma or by the suffixes that Kafka Streams and Connect append. If the rack has no node that is
// online and not drained, or while the topic is being switched, the client uses the real leader. It
// returns to its zone at its next metadata refresh.
//
// librdkafka 2.4.0 to 2.6.1 follows a new leader only in a higher leader epoch, so its hint is
// ignored.
//
// On a topic that is compacted, has a record policy or was rewritten, a follower reads only records
// that are not uploaded yet from its disk, because it keeps outdated segments for minutes. Each node
// that serves consumers or holds a replica downloads the WAL objects of the other nodes once, with
// one GET per MiB.
package relay
