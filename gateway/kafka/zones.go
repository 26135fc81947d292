package kafka

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

// A client that names its zone is told that a node there leads each object-first partition.
//
// The leader epoch stays the real one, so the node can change without it. Most clients accept that
// from Metadata, where they ignore only older epochs. They need not notice it at once, because every
// node keeps serving the partition. The choice depends only on the cluster's state, so all nodes give
// the same answer and a producer's batches stay in order on one connection.

// zoneHint precedes the zone in a client ID.
const zoneHint = "diskless_az="

// hintedClientID returns the client ID at the start of a frame's body, or "" if it has no zone hint.
func hintedClientID(body []byte) string {
	rest, ok := skipClientID(body)
	if !ok || !bytes.Contains(body[:len(body)-len(rest)], []byte(zoneHint)) {
		return ""
	}
	return clientID(body)
}

// usableHint is hintedClientID for a client that can follow its zone's node.
func (c *conn) usableHint(body []byte) string {
	id := hintedClientID(body)
	if id == "" || !c.needsNewEpoch.Load() {
		return id
	}
	c.srv.advise("zone client", "a client's zone is ignored, because librdkafka 2.4 to 2.6 would stall when the "+
		"zone's node stops; upgrade it to 2.8 or later", "client_id", id)
	return ""
}

// needsNewEpoch reports whether a client's software follows a new leader only in a higher leader epoch.
// librdkafka does from 2.4.0 until 2.8.0. Hiding the epoch would not help, because it then ignores the
// metadata of any partition whose epoch it has ever seen. Its bindings report either its version or
// their own with a suffix such as -rdkafka-2.5.3.
func needsNewEpoch(name, version string) bool {
	if _, library, found := strings.Cut(version, "rdkafka-"); found {
		version = library
	} else if name != "librdkafka" && !strings.HasPrefix(name, "confluent-kafka-") {
		return false
	}
	return slices.ContainsFunc([]string{"2.4.", "2.5.", "2.6.", "2.7."}, func(affected string) bool {
		return strings.HasPrefix(strings.TrimPrefix(version, "v"), affected)
	})
}

// hintedRack returns the rack that a client ID names, or "". Kafka Streams and Connect append their
// own suffixes to the ID, so the longest rack wins that is followed by a hyphen or a separator.
func hintedRack(clientID string, nodes []cluster.Node) (rack string) {
	_, hint, found := strings.Cut(clientID, zoneHint)
	for _, n := range nodes {
		rest, ok := strings.CutPrefix(hint, n.Rack)
		if found && ok && len(n.Rack) > len(rack) && (rest == "" || strings.IndexByte("-,; ", rest[0]) >= 0) {
			rack = n.Rack
		}
	}
	return rack
}

// zone lists the nodes of one rack that should receive clients.
type zone []tiers.NodeID

// zoneOf never returns nil.
func (s *Server) zoneOf(l *listener, rack string) zone {
	z := zone{}
	for _, n := range s.member.State().Nodes {
		if n.Rack != rack || n.Status != cluster.Online || n.Drained || n.Health.Unfit {
			continue
		}
		if _, ok := placeOf(n.NodeInfo, l.Name); ok {
			z = append(z, n.ID)
		}
	}
	return z
}

// clientZone returns the zone that a client ID names, which is empty without a usable hint.
func (s *Server) clientZone(l *listener, clientID string) zone {
	if s.member == nil || clientID == "" {
		return nil
	}
	rack := hintedRack(clientID, s.member.State().Nodes)
	if rack == "" {
		return nil
	}
	return s.zoneOf(l, rack)
}

// choose returns the node among candidates that serves a partition in z. It uses rendezvous hashing,
// so a node that comes or goes moves only its own partitions.
func (z zone) choose(topic tiers.TopicID, index int32, candidates []tiers.NodeID) (best tiers.NodeID, ok bool) {
	var highest uint64
	for _, n := range candidates {
		if !slices.Contains(z, n) {
			continue
		}
		h := fnv.New128a()
		_, _ = h.Write(append(binary.BigEndian.AppendUint64(nil, uint64(n)<<32|uint64(index)), topic[:]...))
		if weight := binary.BigEndian.Uint64(h.Sum(nil)); !ok || weight > highest {
			best, highest, ok = n, weight, true
		}
	}
	return best, ok
}

// node returns the node that a client in z should take for a partition's leader: the real leader if
// it is in z, otherwise a replica, which has the recent records on disk, and otherwise any node.
func (z zone) node(topic tiers.TopicID, p *control.Partition) tiers.NodeID {
	if !p.Seal.Sealed() || p.Seal.Switching() {
		return p.Leader
	}
	for _, candidates := range [][]tiers.NodeID{{p.Leader}, p.Replicas, z} {
		if n, ok := z.choose(topic, p.Index, candidates); ok {
			return n
		}
	}
	return p.Leader
}

// routeToZone replaces the leaders of a topic's object-first partitions with nodes in z.
func (s *Server) routeToZone(z zone, t control.Topic, rt *kmsg.MetadataResponseTopic) {
	if len(z) == 0 {
		return
	}
	for i := range rt.Partitions {
		rp := &rt.Partitions[i]
		n := int32(z.node(t.ID, &t.Partitions[i]))
		if rp.ErrorCode != codeNone || n == rp.Leader {
			continue
		}
		if !s.allowsZones() {
			return
		}
		rp.Leader = n
		for _, nodes := range []*[]int32{&rp.Replicas, &rp.ISR} { // in Kafka, the leader is always in both
			if !slices.Contains(*nodes, n) {
				*nodes = append(*nodes, n)
			}
		}
	}
}

// allowsZones reports whether the format level lets clients use other nodes than the leader. A
// client does not raise the level, because that would end the operator's option to roll back.
func (s *Server) allowsZones() bool {
	allowed := s.relay.broker.Format().Level() >= format.NearbyReads
	if !allowed {
		s.advise("zone", "a client's zone is ignored below format level 2; run `strandline cluster raise-level 2 --yes`")
	}
	return allowed
}
