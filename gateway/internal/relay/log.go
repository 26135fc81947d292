package relay

import (
	"context"
	"sync"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Log is one partition of a Fetch. Its methods have the meaning of partition.Owner's.
type Log struct {
	Target
	fetch     *Fetch
	nearby    func() *partition.NearbyReader // may return nil
	confirmed *answer                        // set by Confirm

	mu     sync.Mutex
	latest *answer // nil until the leader has answered
	view   *partition.View
	basis  *answer // under which the first records were read
	news   chan<- struct{}
}

func (l *Log) update(a *answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latest = a
	l.advance(a)
}

// advance replaces the view. Answers to different requests can arrive out of order, and a response
// must not report a high watermark below its records. The caller holds mu.
func (l *Log) advance(a *answer) {
	v := &partition.View{Watermarks: a.Watermarks, History: a.History, Epoch: a.Epoch}
	if old := l.view; old != nil && old.History == v.History && old.Epoch == v.Epoch {
		v.HighWatermark, v.LastStable = max(v.HighWatermark, old.HighWatermark), max(v.LastStable, old.LastStable)
	}
	l.view = v
}

// observe applies the answer to a message about this partition alone, and returns the new view.
func (l *Log) observe(a *answer) *partition.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance(a)
	return l.view
}

func (l *Log) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.news <- struct{}{}:
	default:
	}
}

func (l *Log) state() (*answer, *partition.View) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest, l.view
}

// View returns the leader's watermarks, or nil until the leader has answered.
func (l *Log) View() *partition.View {
	_, v := l.state()
	return v
}

// Subscribe sends to c, without blocking, when View changes. A Log has one subscriber.
func (l *Log) Subscribe(c chan<- struct{}) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news = c
	return func() {}
}

// InBucketOnly reports whether reading offset o needs a request to the object store.
func (l *Log) InBucketOnly(o tiers.Offset) bool {
	a, _ := l.state()
	switch {
	case l.SameRack || !l.hasRecords(a, o):
		return false
	case !a.Covers(o):
		return true
	}
	return (a.InWAL || a.Segment != nil) && l.nearby() != nil && !l.nearby().Cached(&a.Location, o)
}

func (l *Log) hasRecords(a *answer, o tiers.Offset) bool {
	return a != nil && a.failure == "" && a.Diverging == nil && o < visibleEnd(a.Watermarks, l.fetch.isolation)
}

// Read returns whole batches. View must not be nil.
func (l *Log) Read(ctx context.Context, r partition.ReadRequest) (partition.ReadResult, error) {
	a, v := l.state()
	res := partition.ReadResult{View: v, Diverging: a.Diverging}
	if !l.hasRecords(a, r.From) || r.MaxBytes == 0 && !r.MinOne {
		return res, a.err()
	}
	if !a.Covers(r.From) && !l.SameRack {
		if a, _ = l.ask(ctx, locatePath, r); !l.hasRecords(a, r.From) {
			return partition.ReadResult{View: v, Diverging: a.Diverging}, a.err()
		}
		res.View = l.observe(a)
	}
	if a.Covers(r.From) && l.nearby() != nil {
		near := r
		near.LocalOnly = l.SameRack
		var err error
		if res.Records, res.Aborted, err = l.nearby().Read(ctx, &a.Location, near); err == nil {
			l.noteRead(a, res.Records)
			return res, nil
		}
		if ctx.Err() != nil {
			return res, tiers.Unlabeled(tiers.TimedOut, err)
		}
	}
	if a, res.Records = l.ask(ctx, readPath, r); a.failure != "" {
		return partition.ReadResult{View: v}, a.err()
	}
	l.noteRead(a, res.Records)
	res.View, res.Aborted, res.Diverging = l.observe(a), a.Aborted, a.Diverging
	return res, nil
}

// ask sends the leader a message about this partition alone.
func (l *Log) ask(ctx context.Context, path string, r partition.ReadRequest) (*answer, []byte) {
	answers, records, err := l.fetch.relay.call(ctx, l.Leader, path, &request{
		isolation: r.Isolation, maxBytes: r.MaxBytes, minOne: r.MinOne, hideEmptyTail: r.HideEmptyTail,
		queries: []query{{id: l.ID, from: r.From, current: r.CurrentEpoch, fetched: r.FetchedEpoch}},
	}, r.Alloc)
	if err == nil && len(answers) != 1 {
		err = errMalformed
	}
	if err == nil {
		return &answers[0], records
	}
	a := unreachable(0, err)
	if ctx.Err() != nil {
		a.kind = tiers.TimedOut // the leader's download continues
	}
	return &a, nil
}

func (l *Log) noteRead(a *answer, records []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.basis == nil && len(records) > 0 {
		l.basis = a
	}
}

func (l *Log) hasRead() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.basis != nil
}

// Stands reports the result of Fetch.Confirm.
func (l *Log) Stands(*partition.View, tiers.Offset, tiers.LeaderEpoch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch was, now := l.basis, l.confirmed; {
	case was == nil || now == nil:
		return tiers.Unlabeled(tiers.NotLeader, errSilent)
	case now.failure != "":
		return now.err()
	case now.History != was.History || now.Epoch != was.Epoch:
		return tiers.E(tiers.HistoryChanged, "read", l.ID.String(), "the leader or the log changed during the fetch")
	case now.Rewrites != was.Rewrites:
		return ErrRewritten
	}
	return nil
}
