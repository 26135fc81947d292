package broker

import (
	"context"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// NearbyReader returns a reader for a partition that another node leads, or nil if the partition
// does not exist.
func (b *Broker) NearbyReader(id tiers.PartitionID) *partition.NearbyReader {
	e := b.Catalog().byID[id.Topic]
	if e == nil || id.Index < 0 || int(id.Index) >= len(e.slots) {
		return nil
	}
	s := e.slots[id.Index]
	deps := partition.Deps{Cache: b.o.Cache, WAL: b.host.wal, Metrics: b.o.Metrics}
	return partition.NewNearbyReader(s.identity, deps, s.state.Load().owner)
}

// AnnounceCommits tells a leader in the background of the object-first batches that this node has
// acknowledged, so that consumers do not wait for the leader's next poll of the control database.
func (b *Broker) AnnounceCommits(leader tiers.NodeID) {
	if b.host.wal != nil && b.o.Format.Level() >= format.NearbyReads {
		b.announcer.announce(leader, b.host.wal.Progress())
	}
}

const announceTimeout = time.Second

// announcer sends the WAL's progress to other nodes, with at most one request in flight to each. A
// lost announcement only delays consumers.
type announcer struct {
	learn mesh.Method[wal.Progress, struct{}]

	mu      sync.Mutex
	newest  map[tiers.NodeID]wal.Progress
	sending map[tiers.NodeID]bool
}

func (b *Broker) newAnnouncer() *announcer {
	learn := func(ctx context.Context, p wal.Progress) (none struct{}, _ error) {
		if b.host.wal == nil {
			return none, nil
		}
		return none, b.host.wal.Learn(ctx, p)
	}
	return &announcer{
		learn:  mesh.Register(b.o.Mesh, "broker.wal-progress", learn),
		newest: map[tiers.NodeID]wal.Progress{}, sending: map[tiers.NodeID]bool{},
	}
}

func (a *announcer) announce(to tiers.NodeID, p wal.Progress) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.Visible <= a.newest[to].Visible {
		return
	}
	if a.newest[to] = p; !a.sending[to] {
		a.sending[to] = true
		go a.send(to, p)
	}
}

func (a *announcer) send(to tiers.NodeID, p wal.Progress) {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(context.Background(), announceTimeout)
		_, _ = a.learn.Call(ctx, to, p) // the leader also polls
		cancel()
		a.mu.Lock()
		p, more = a.newest[to], a.newest[to] != p
		a.sending[to] = more
		a.mu.Unlock()
	}
}
