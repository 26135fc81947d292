// Package evictor keeps space free on a node's disk by treating uploaded segments as a cache.
//
// One goroutine repeats a round: it measures the disk, collects the segments of all replicas, plans
// with package eviction, grants writes their credit, and passes the steps to the partitions. It
// deletes nothing itself. Only a leader uploads, so a follower's step also goes to its leader.
//
// Spare space is the free space above 125% of disk.min_free_bytes, plus the disk cache for remote
// reads if that is in the data directory, because it shrinks as needed. The headroom, which package
// eviction keeps free, is at most 4 GiB. Each active segment preallocates up to its own size, at
// most 16 MiB, while space is ample.
//
// A write that has waited for 5 s or a third of its timeout may use the reserve of package diskgate,
// and the node warns once writes have waited for a second. Writes to object-first topics are not
// delayed, because they go to the bucket; only their copy into local segments waits. Writes stop
// waiting once uploads fail and none has finished for 15 s. After an outage, the first upload that
// succeeds makes all partitions retry theirs.
package evictor

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	minPause  = 10 * time.Millisecond // between any two rounds; longer after a slow one
	busyPause = 40 * time.Millisecond // while steps are in progress; it grows if they free no space
	slowPause = 320 * time.Millisecond
	idlePause = time.Second

	planLifetime = 30 * time.Second // of a plan without steps, while the free space hardly changes
	callTimeout  = 2 * time.Second  // for one call on all partitions
	callsAtOnce  = 16
)

// Options configure an Evictor.
type Options struct {
	Broker     *broker.Broker
	Disk       *local.Disk
	Gate       *diskgate.Gate
	Evict      bool         // if false, the Evictor only reports what fills the disk
	Bucket     bool         // the node has one
	SameDisk   bool         // the bucket is a directory on this disk
	Expendable func() int64 // returns the bytes of the read cache, which shrinks as needed; may be nil
	Log        hclog.Logger
	Registerer prometheus.Registerer
}

// Evictor frees disk space. Its fields belong to the goroutine that calls Run.
type Evictor struct {
	o       Options
	leaders *leaders // nil on a single node
	report  reporter

	last    plan
	relaxed bool // the last round found ample space and a writable disk, and left no write waiting
	waits   waits
	outage  outage
}

// plan is a decision and its inputs.
type plan struct {
	eviction.Decision
	at     time.Time
	disk   eviction.Disk
	owners []*partition.Owner
	logs   []eviction.Log // indexed like owners
}

// New returns an Evictor. In a cluster, it registers the method with which followers request uploads.
func New(o Options) *Evictor {
	registerMetrics(o.Registerer, o.Gate, o.Disk)
	return &Evictor{o: o, leaders: newLeaders(o.Broker, o.Log), report: reporter{log: o.Log}}
}

// Run frees space until ctx ends, and then opens the gate.
func (e *Evictor) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer e.o.Gate.Grant(diskgate.Grant{Open: true})
	if e.leaders != nil {
		tasks.Go(func() { e.leaders.run(ctx) })
	}
	for progress := time.Now(); ; {
		before, began := e.last.disk.Spare, time.Now()
		busy := e.round(ctx)
		if !busy || e.last.disk.Spare > before {
			progress = began
		}
		wait := idlePause
		if busy {
			wait = min(max(time.Since(progress)/16, busyPause), slowPause)
		}
		if !e.rest(ctx, min(max(2*time.Since(began), minPause), slowPause), wait) {
			return
		}
	}
}

// rest waits until the next round is due. While the disk has ample space, the broker's periodic
// measurement is enough.
func (e *Evictor) rest(ctx context.Context, least, wait time.Duration) bool {
	for pause.For(ctx, least) {
		select {
		case <-e.o.Gate.Low():
			return true
		case <-ctx.Done():
		case <-time.After(wait - least):
			room := e.o.Disk.Room()
			if !e.relaxed || !e.space(room).Ample() || room.Total != e.last.disk.Total {
				return true
			}
		}
	}
	return false
}

func (e *Evictor) space(room local.Room) eviction.Disk {
	d := eviction.Disk{Total: room.Total, Spare: room.Free - room.Resume(), Releasing: e.o.Disk.Releasing()}
	d.HoldsBucket, d.Freeing = e.o.SameDisk, e.o.Disk.Freeing()
	d.Wanted, d.Inodes, d.SpareInodes = e.o.Disk.Wanted(), room.Inodes.Total, room.Inodes.Free-room.Inodes.Floor()
	if e.o.Expendable != nil {
		d.Spare += e.o.Expendable()
	}
	return d
}

// round reports whether steps are in progress or writes are waiting.
func (e *Evictor) round(ctx context.Context) (busy bool) {
	gate := e.o.Gate.Status()
	e.o.Disk.CheckRoom()
	room := e.o.Disk.Room()
	disk := e.space(room)
	switch {
	case disk.Ample():
		e.last = plan{Headroom: eviction.Headroom(disk.Total), disk: disk}
		e.waits, e.outage.since = nil, time.Time{}
	case gate.Waiting > 0 || room.Full != nil || !e.last.holdsFor(disk):
		e.last = e.plan(ctx, disk)
	}
	p := &e.last
	credit := disk.Credit(p.Headroom)
	if room.Full != nil || p.Inodes {
		credit = min(credit, 0)
	}
	if e.o.Evict && e.o.Bucket {
		e.o.Disk.SetHeadroom(min(2*p.Headroom, eviction.Headroom(disk.Total)))
	}
	contents := p.describe(room)
	e.o.Disk.SetContents(contents)
	e.o.Gate.Grant(diskgate.Grant{
		Finished: gate.Finished, Credit: credit, Reserve: p.Headroom / 2,
		Open: credit <= 0 && !p.Relief, Reason: contents,
	})
	waiting := e.o.Gate.Status().Waiting
	e.relaxed = disk.Ample() && room.Full == nil && waiting == 0
	e.report.round(p, room, waiting)
	e.apply(ctx, p)
	return len(p.Steps) > 0 || p.Relief || waiting > 0
}

// holdsFor reports whether p had nothing to do and the disk has hardly changed since. Planning wakes
// every partition, which an idle node with a full cache should not do every second.
func (p *plan) holdsFor(now eviction.Disk) bool {
	if now.Wanted > p.disk.Wanted || now.SpareInodes < p.disk.SpareInodes-max(p.disk.SpareInodes, 0)/8 {
		return false
	}
	change := max(now.Spare-p.disk.Spare, p.disk.Spare-now.Spare)
	return len(p.Steps) == 0 && !p.Relief && change < p.Headroom/8 && time.Since(p.at) < planLifetime
}

func (e *Evictor) plan(ctx context.Context, disk eviction.Disk) plan {
	p := plan{at: time.Now(), disk: disk, owners: e.o.Broker.Owners()}
	p.logs = make([]eviction.Log, len(p.owners))
	each(ctx, len(p.owners), func(ctx context.Context, i int) {
		p.logs[i] = usage(ctx, p.owners[i], e.hold(p.owners[i]))
	})
	replicas := make([]replica, len(p.owners))
	for i, o := range p.owners {
		id := o.Identity()
		replicas[i] = replica{id.ID, id.Leader}
	}
	e.waits = e.waits.continued(replicas, p.logs, p.at)
	p.Decision = eviction.Plan(disk, p.logs)
	e.outage.adjust(&p)
	e.waits.begin(replicas, p.logs, p.Steps, p.at)
	return p
}

// hold returns why a replica must keep all segments, or eviction.Uploaded if it need not.
func (e *Evictor) hold(o *partition.Owner) eviction.Use {
	switch {
	case !e.o.Evict:
		return eviction.Disabled
	case e.o.Broker.Fenced() != nil:
		return eviction.Suspended
	case e.o.Broker.VerifyingCopies(o.Identity().ID):
		return eviction.TakeOver
	}
	return eviction.Uploaded
}

// usage returns the segments of a replica, or none if it is offline.
func usage(ctx context.Context, o *partition.Owner, hold eviction.Use) (l eviction.Log) {
	bytes := o.LocalBytes()
	if bytes == 0 {
		return l
	}
	if !o.RemoteStorage() {
		hold = eviction.Untiered
	}
	if hold == eviction.Uploaded {
		l, err := o.DiskUsage(ctx)
		if tiers.KindOf(err) != tiers.TimedOut {
			return l
		}
		hold = eviction.Busy
	}
	return eviction.Log{Segments: []eviction.Segment{{Bytes: bytes}}, Whole: hold}
}

// apply starts the steps of a plan. The next plan repeats those that have had no effect.
func (e *Evictor) apply(ctx context.Context, p *plan) {
	if len(p.Steps) == 0 {
		return
	}
	var requests []uploadRequest
	for i, step := range p.Steps {
		if id := p.owners[i].Identity(); step.UploadEnd > 0 && !id.Leads() {
			requests = append(requests, uploadRequest{
				id.ID.Topic, id.ID.Index, id.Epoch, step.UploadEnd, step.Overdue, p.owners[i],
			})
		}
	}
	if len(requests) > 0 && e.leaders != nil {
		e.leaders.request(requests)
	}
	each(ctx, len(p.owners), func(ctx context.Context, i int) {
		if step, ok := p.Steps[i]; ok {
			_ = p.owners[i].FreeSpace(ctx, step) // the partition logs its own failures
		}
	})
}

// each calls f for 0 to n-1, several at a time and with a common deadline.
func each(ctx context.Context, n int, f func(ctx context.Context, i int)) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(callsAtOnce)
	for i := range n {
		g.Go(func() error { f(ctx, i); return nil })
	}
	_ = g.Wait() // no call returns an error
}
