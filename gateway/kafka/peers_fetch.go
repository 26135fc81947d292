package kafka

import (
	"context"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Fetch between nodes uses v17 of the client API, with four differences (docs/internals/format/peers.md):
//
//   - Partitions without changes are omitted from the response. A fetch session belongs to the
//     connection, and a partition leaves it whenever it is reported (replica.Session).
//   - OFFSET_OUT_OF_RANGE (1) and OFFSET_MOVED_TO_TIERED_STORAGE (109) include the bounds of the
//     leader's log in a custom tagged field.
//   - The syncs of leader and follower can overlap (peers_overlap.go).
//   - It is served only on the inter-node listener, and only to the authenticated node.

// peerFetch is the Fetch version that nodes use.
const peerFetch int16 = 17

// A connection has at most one session and one request in flight, so neither needs a number.
const (
	peerSessionID        int32 = 1
	peerSessionAmendable int32 = 2 // replaces peerSessionID if the request has overlapTag

	peerSessionNone     int32 = -1 // the session epochs
	peerSessionBegin    int32 = 0
	peerSessionContinue int32 = 1
	peerSessionAmend    int32 = 2
)

// followerSession is the server's view of a *replica.Session.
type followerSession interface {
	Serve(ctx context.Context, r replica.Request) []replica.Report
	Amend(fs []replica.Fetch)
	Close()
}

func (c *conn) endFollowerSession() {
	if c.follower != nil {
		c.amendable.Store(nil)
		c.follower.Close()
		c.follower = nil
	}
}

func (s *Server) follow(c *call) response {
	req, _ := c.req.(*kmsg.FetchRequest)
	from := partition.Member{Node: tiers.NodeID(req.ReplicaState.ID), Epoch: req.ReplicaState.Epoch}
	if from.Node != c.conn.peer {
		s.warn("replica", "replica fetch rejected: its replica ID is not the authenticated node", "peer", c.conn.nc.RemoteAddr().String(), "node", c.conn.peer, "replica_id", from.Node)
		return rejectFetch(req.Version, nil, codeClusterAuthorization)
	}
	switch req.SessionEpoch {
	case peerSessionNone:
		c.conn.endFollowerSession()
	case peerSessionBegin:
		c.conn.endFollowerSession()
		c.conn.follower = s.dir.FollowerSession()
		c.conn.amendable.Store(new(c.conn.follower))
	default:
		if c.conn.follower == nil {
			return rejectFetch(req.Version, nil, codeSessionNotFound)
		}
	}
	ctx, cancel := c.waitContext()
	defer cancel()
	var held []buffer
	r := replica.Request{
		From: from, Fetches: fetches(req), MaxBytes: min(int(req.MaxBytes), s.lim.ReplicaMaxBytes), Wait: s.fetchWait(req.MaxWaitMillis),
		Unsynced: hasOverlapTag(&req.UnknownTags),
		Alloc: func(n int) []byte {
			held = append(held, s.buffers.get(n))
			return held[len(held)-1].bytes()
		},
	}
	var reported []*pull
	var session int32
	if c.conn.follower != nil {
		session = peerSessionID
		if r.Unsynced {
			session = peerSessionAmendable
		}
		for _, report := range c.conn.follower.Serve(ctx, r) {
			reported = append(reported, pullOf(report.Partition, report.Answer))
		}
	} else {
		for i, a := range s.dir.Follow(ctx, r) {
			if a.News(r.Fetches[i]) {
				reported = append(reported, pullOf(r.Fetches[i].Partition, a))
			}
		}
	}
	code := codeNone
	for _, p := range reported {
		code = firstError(code, p.code)
	}
	free := func() {
		for _, b := range held {
			s.buffers.put(b)
		}
	}
	fetched := &fetchResponse{version: req.Version, session: session, topics: byTopic(reported), freed: free}
	return response{fetch: fetched, code: code}
}

// fetches returns the partitions that a request names.
func fetches(req *kmsg.FetchRequest) []replica.Fetch {
	var out []replica.Fetch
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			out = append(out, replica.Fetch{
				Partition: tiers.PartitionID{Topic: t.TopicID, Index: p.Partition},
				At: partition.Position{
					Epoch: tiers.LeaderEpoch(p.CurrentLeaderEpoch), Next: tiers.Offset(p.FetchOffset), FetchedEpoch: tiers.LeaderEpoch(p.LastFetchedEpoch),
					HighWatermark: tiers.Offset(p.HighWatermark), LogStart: tiers.Offset(p.LogStartOffset),
					Erasure: excisionOf(&p.UnknownTags), LastBatch: lastBatchOf(&p.UnknownTags),
				},
				MaxBytes: max(int(p.PartitionMaxBytes), 0),
			})
		}
	}
	return out
}

// pullOf converts a partition's response for the encoder.
func pullOf(id tiers.PartitionID, a replica.Answer) *pull {
	p := &pull{want: wanted{id: id.Topic, index: id.Index}, code: codeOf(a.Err), beyond: a.Beyond, diverging: a.Diverging}
	p.unsynced = a.Unsynced
	if a.Err == nil {
		p.view = &partition.View{LogStart: a.LogStart, LastStable: a.HighWatermark, HighWatermark: a.HighWatermark}
	}
	if len(a.Records) > 0 {
		p.records, p.size = [][]byte{a.Records}, len(a.Records)
	}
	return p
}

// beyondTag is the tagged field of a partition's response that holds a partition.Beyond. Kafka's
// own tags count up from 0.
const (
	beyondTag  = 1000
	beyondSize = 3*8 + 4 + 8 // without producers
)

func appendBeyond(dst []byte, b partition.Beyond) []byte {
	for _, o := range []tiers.Offset{b.LogStart, b.LocalLogStart, b.LogEnd} {
		dst = binary.BigEndian.AppendUint64(dst, uint64(o))
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(b.Epoch))
	return append(binary.BigEndian.AppendUint64(dst, uint64(b.EpochEnd)), b.Producers...)
}

// decodeBeyond decodes and validates a partition.Beyond. Its producer state points into b.
func decodeBeyond(b []byte) (out partition.Beyond, ok bool) {
	if len(b) < beyondSize {
		return out, false
	}
	at := func(i int) tiers.Offset { return tiers.Offset(binary.BigEndian.Uint64(b[i:])) }
	out = partition.Beyond{LogStart: at(0), LocalLogStart: at(8), LogEnd: at(16), Epoch: tiers.LeaderEpoch(binary.BigEndian.Uint32(b[24:])), EpochEnd: at(28), Producers: b[beyondSize:]}
	return out, out.Valid()
}

// excisionTag is the tagged field of a partition that holds Position.Erasure in a request, and
// Beyond.Erasure in a response. It is omitted if the value is 0.
const excisionTag = 1001

func setExcision(tags *kmsg.Tags, number int64) {
	if number > 0 {
		tags.Set(excisionTag, binary.BigEndian.AppendUint64(nil, uint64(number)))
	}
}

func excisionOf(tags *kmsg.Tags) (number int64) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == excisionTag && len(b) == 8 {
			number = int64(binary.BigEndian.Uint64(b))
		}
	})
	return number
}

// lastBatchTag is the tagged field of a request's partition that holds Position.LastBatch, unless that is empty.
const lastBatchTag = 1003

func lastBatchOf(tags *kmsg.Tags) (start string) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == lastBatchTag {
			start = string(b)
		}
	})
	return start
}
