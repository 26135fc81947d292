package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Besides its lease, a leader needs its disk, the bucket, and followers that can reach it. Each node
// probes these and publishes the results with its lease. One rule then applies to all of them (N7):
// a node is unfit once it has had a fault for a whole lease that some other node did not have, and
// fit again after a whole lease without any. Elections treat an unfit node like a drained one.
//
// A fault that affects all nodes makes none unfit, provided that they notice its beginning and its
// end less than a lease apart. A reported fault therefore makes every node probe at once and often.

// Health is what a node reports about the things that it depends on.
type Health struct {
	Disk        string  `json:"disk,omitempty"`        // why it cannot write to its disk
	Bucket      string  `json:"bucket,omitempty"`      // why it cannot use the bucket
	WAL         string  `json:"wal,omitempty"`         // why its object-first writes wait
	Unreachable nodeIDs `json:"unreachable,omitempty"` // the online nodes that do not answer it
	Offline     int     `json:"offline,omitempty"`     // its replicas that have failed or cannot be opened
	Unreadable  int     `json:"unreadable,omitempty"`  // the offset ranges of its replicas that it cannot read

	Lasting bool `json:"lasting,omitempty"` // it has reported a fault for a whole lease
	Unfit   bool `json:"unfit,omitempty"`
}

// dependency is something that a leader needs.
type dependency int

const (
	onDisk dependency = iota
	onBucket
	onPeers
	dependencies
)

// lacks reports whether an online node has a fault of d.
func (s *State) lacks(n *Node, d dependency) bool {
	switch d {
	case onDisk:
		return n.Health.Disk != ""
	case onBucket:
		// A node that started without the bucket has a clean report until its first probe has failed.
		return n.Health.Bucket != "" || n.Unchecked
	default:
		others := without(only(s.rotation(0), s.online), n.ID)
		reaches := func(id tiers.NodeID) bool { return !in(s.Node(id).Health.Unreachable)(n.ID) }
		return len(others) > 0 && !slices.ContainsFunc(others, reaches)
	}
}

func (s *State) unfit(id tiers.NodeID) bool { return s.online(id) && s.Node(id).Health.Unfit }

// comparison is a fault of this node that another node does not have.
type comparison struct {
	of    dependency
	other tiers.NodeID
}

// fitness applies the rule to successive cluster records.
type fitness struct {
	unfit      bool
	worseSince map[comparison]time.Time
	faultAt    time.Time // when the node last had a fault
}

func (f *fitness) update(s *State, self *Node, now time.Time, lease time.Duration) {
	worse := map[comparison]time.Time{}
	for d := range dependencies {
		if !s.lacks(self, d) {
			continue
		}
		f.faultAt = now
		for i := range s.Nodes {
			other := &s.Nodes[i]
			if !s.online(other.ID) || !s.leased(other) || s.lacks(other, d) {
				continue
			}
			since, ok := f.worseSince[comparison{d, other.ID}]
			if !ok {
				since = now
			}
			worse[comparison{d, other.ID}], f.unfit = since, f.unfit || now.Sub(since) >= lease
		}
	}
	// An older release would drop the reports of the other nodes, and elect this one again.
	if f.worseSince = worse; now.Sub(f.faultAt) >= lease || s.checkLevel(format.NodeHealth) != nil {
		f.unfit = false
	}
}

// Probes are the parts of a node that Watch observes.
type Probes struct {
	// Local returns the fields Disk, WAL, Offline and Unreadable, and whether writes to the bucket are
	// failing. It must not block.
	Local func() (h Health, uploadsFail bool)
	// Ping calls Member.AnswerPing on another node.
	Ping func(context.Context, tiers.NodeID, Ping) (Pong, error)
}

// health holds the node's latest findings.
type health struct {
	mu          sync.Mutex
	report      Health
	uploadsFail bool
}

func (h *health) edit(f func(*Health)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.report)
}

// Health returns the node's latest findings, which its next renewal publishes.
func (m *Member) Health() (h Health) {
	m.health.edit(func(report *Health) { h = *report })
	return h
}

// Watch probes the node's dependencies while it is online, until ctx ends.
func (m *Member) Watch(ctx context.Context, p Probes) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	repeat := func(step func(context.Context)) {
		tasks.Go(func() {
			for pause.For(ctx, min(pollInterval, m.o.Lease/12)) {
				if m.lease.status.Load() == Online {
					step(ctx)
				}
			}
		})
	}
	repeat((&judge{Member: m, local: p.Local}).step)
	repeat((&bucketProbe{Member: m}).step)
	repeat((&peerProbe{Member: m, ping: p.Ping}).step)
}

// firstReason keeps the first description of a fault, so that the record changes only with the fault.
func firstReason(old, now string) string {
	if old != "" && now != "" {
		return old
	}
	return now
}

// judge holds the state of the task that decides whether the node is fit.
type judge struct {
	*Member
	local   func() (Health, bool)
	fitness fitness
	cleanAt time.Time // when the node last had nothing to report
}

func (j *judge) step(context.Context) {
	now, s, was := time.Now(), j.State(), j.fitness.unfit
	if self := j.self(s); self != nil && j.Err() == nil {
		current := *self
		if j.Health().Bucket == "" { // the record shows the end of an outage only after the next renewal
			current.Health.Bucket = ""
		}
		j.fitness.update(s, &current, now, j.o.Lease)
	} else { // the record is outdated
		j.fitness.worseSince, j.fitness.faultAt = nil, now
	}
	local, uploadsFail := j.local()
	j.health.edit(func(h *Health) {
		h.Disk, h.WAL = firstReason(h.Disk, local.Disk), firstReason(h.WAL, local.WAL)
		h.Offline, h.Unreadable = local.Offline, local.Unreadable
		if h.Bucket+h.WAL == "" && len(h.Unreachable) == 0 || j.cleanAt.IsZero() {
			j.cleanAt = now
		}
		h.Lasting, h.Unfit, j.health.uploadsFail = now.Sub(j.cleanAt) >= j.o.Lease, j.fitness.unfit, uploadsFail
	})
	switch {
	case j.fitness.unfit && !was:
		j.o.Log.Warn("handing over leaderships because of a fault that other nodes do not have",
			"faults", s.faultsOf(j.self(s)))
	case was && !j.fitness.unfit:
		j.o.Log.Info("node has recovered and can lead partitions again")
	}
}

// bucketProbe holds the state of the task that probes the bucket.
type bucketProbe struct {
	*Member
	last time.Time
}

// step reads the claim once per lease. While any node has trouble with the bucket it also writes,
// because a node may have lost only that permission.
func (p *bucketProbe) step(ctx context.Context) {
	var urgent, write bool
	p.health.edit(func(h *Health) { urgent, write = h.Bucket != "", p.health.uploadsFail })
	// Until the checks of the start pass, a probe can only fail, and its retries would delay the one that succeeds.
	if self := p.self(p.State()); urgent && self != nil && self.Unchecked {
		return
	}
	for _, n := range p.State().Nodes {
		if n.Status == Online && n.Health.Bucket != "" {
			urgent, write = urgent || !n.Health.Unfit && p.Err() == nil, true
		}
	}
	if !urgent && time.Since(p.last) < p.o.Lease {
		return
	}
	p.last = time.Now()
	ctx, cancel := context.WithTimeout(ctx, p.o.Lease/2)
	defer cancel()
	err := p.Check(ctx)
	if key := fmt.Sprint(remote.SelfTestPrefix, "node-", p.o.Node, "/probe"); err == nil && (write || urgent) {
		if _, err = p.o.Bucket.Put(ctx, key, remote.BytesBody([]byte("probe")), remote.PutOptions{}); err == nil {
			_ = p.o.Bucket.Delete(ctx, key) // the orphan sweep removes a leftover
		}
	}
	var reason string
	if err != nil {
		reason = err.Error()
	}
	p.health.edit(func(h *Health) { h.Bucket = firstReason(h.Bucket, reason) })
}
