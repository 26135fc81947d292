package kafka

// The messages that let the syncs of replicas overlap (docs/internals/format/peers.md).

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
)

// overlapTag is an empty tagged field. In a request, it asks for unsynced records and an amendable session. In a
// partition's response, it marks the records as unsynced. Releases up to 0.6.0 neither send nor read it.
const overlapTag = 1002

func hasOverlapTag(tags *kmsg.Tags) (found bool) {
	tags.Each(func(tag uint32, _ []byte) { found = found || tag == overlapTag })
	return found
}

// sessionEpochAt is the position of the session epoch in the body of a Fetch request of version peerFetch.
const sessionEpochAt = 17

// isAmendment reports whether a peer's request has the session epoch peerSessionAmend, without decoding it.
func isAmendment(f frame) bool {
	body, ok := skipClientID(f.body)
	if ok {
		body, ok = skipTags(body)
	}
	return ok && len(body) >= sessionEpochAt+4 &&
		int32(binary.BigEndian.Uint32(body[sessionEpochAt:])) == peerSessionAmend
}

// amend passes an amendment to the connection's session. It runs on the reader, so it precedes any later request.
func (c *conn) amend(f frame) error {
	defer c.srv.release(f)
	decoded, err := c.reader.apis.decode(f)
	if err != nil {
		return err
	}
	req, _ := decoded.(*kmsg.FetchRequest)
	session := c.amendable.Load()
	if session == nil || tiers.NodeID(req.ReplicaState.ID) != c.peer {
		return badFrame("peer", "node %d has no fetch session on this connection to amend", req.ReplicaState.ID)
	}
	(*session).Amend(fetches(req))
	return nil
}

// spareBuffers is how many free response buffers a connection keeps, besides the current one.
const spareBuffers = 2

// RequestOverlap implements replica.OverlappingLeader.
func (p *peer) RequestOverlap() { p.overlaps, p.spare = true, make(chan []byte, spareBuffers) }

// Amendable implements replica.OverlappingLeader.
func (p *peer) Amendable() bool { return p.session == peerSessionAmendable }

// Amend implements replica.OverlappingLeader. A connection does not interleave concurrent writes.
func (p *peer) Amend(ctx context.Context, fs []replica.Fetch) error {
	req := p.request(fs, 0)
	req.SessionID, req.SessionEpoch = peerSessionAmendable, peerSessionAmend
	defer context.AfterFunc(ctx, func() { _ = p.nc.SetDeadline(time.Unix(1, 0)) })()
	if _, err := p.nc.Write(appendRequest(nil, req, 0)); err != nil {
		return tiers.E(tiers.TimedOut, "fetch from node", p.place, "%w", err)
	}
	return nil
}

// KeepRecords implements replica.OverlappingLeader.
func (p *peer) KeepRecords() (release func()) {
	kept := p.in
	select {
	case p.in = <-p.spare:
	default:
		p.in = nil
	}
	return func() {
		if cap(kept) > keepIn {
			return
		}
		select {
		case p.spare <- kept:
		default:
		}
	}
}
