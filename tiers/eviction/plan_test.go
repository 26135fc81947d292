package eviction

import (
	"maps"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// leader returns a committed log with one offset for each segment, of which some are uploaded. Its
// segments were written every ten seconds from a given second on, and the last one is active.
func leader(from int64, uploaded tiers.Offset, sizes ...int64) Log {
	end := tiers.Offset(len(sizes))
	l := Log{Leads: true, UploadedEnd: uploaded, CommittedEnd: end, StableEnd: end, SwitchFrom: math.MaxInt64}
	for i, n := range sizes {
		l.Segments = append(l.Segments, Segment{tiers.Offset(i + 1), n, time.Unix(from+10*int64(i), 0)})
	}
	return l
}

func with(l Log, change func(*Log)) Log {
	change(&l)
	return l
}

func TestPlan(t *testing.T) {
	type steps = map[int]Step
	cached := leader(0, 3, 100, 100, 100, 0)
	stalled := with(leader(0, 0, 100, 100, 100), func(l *Log) { l.Leads, l.Waited, l.Stalled = false, time.Hour, true })
	for name, c := range map[string]struct {
		disk   Disk
		logs   []Log
		want   steps
		relief bool
	}{
		"a full cache with its headroom": {Disk{Spare: 100}, []Log{cached}, steps{}, false},
		"oldest first across logs": {
			Disk{Spare: 0},
			[]Log{leader(5, 3, 50, 50, 100, 0), leader(0, 3, 50, 50, 100, 0)},
			steps{0: {EvictEnd: 1}, 1: {EvictEnd: 2}},
			true,
		},
		"a rewritten segment keeps its place in the log": {
			Disk{Spare: 90},
			[]Log{
				with(leader(0, 2, 5, 100, 0), func(l *Log) { l.Segments[0].Written = time.Unix(99, 0) }),
				leader(50, 2, 100, 100, 0),
			},
			steps{1: {EvictEnd: 1}},
			true,
		},
		"a bucket on the same disk gains nothing from a roll": {
			Disk{Spare: 10, HoldsBucket: true}, []Log{leader(0, 0, 500)}, steps{}, false,
		},
		"a bucket on the same disk needs no second copies": {
			Disk{Spare: 90, HoldsBucket: true}, []Log{cached}, steps{0: {EvictEnd: 1}}, true,
		},
		"space that is being released": {Disk{Spare: 90, Releasing: 10}, []Log{cached}, steps{}, true},
		"space that is not released in time": {
			Disk{Spare: 10, Releasing: 90}, []Log{cached}, steps{0: {EvictEnd: 1}}, true,
		},
		"space that the file system is freeing": {
			Disk{Spare: 10, Releasing: 90, Freeing: 90}, []Log{cached}, steps{}, true,
		},
		"the largest active segment": {
			Disk{Spare: 150}, []Log{leader(0, 0, 50), leader(5, 0, 200)}, steps{1: {UploadEnd: 1}}, false,
		},
		"closed segments before active ones": {
			Disk{Spare: 150}, []Log{leader(0, 0, 50, 0), leader(5, 0, 200)}, steps{0: {UploadEnd: 1}}, false,
		},
		"an uploaded segment that is still active": {
			Disk{Spare: 0}, []Log{leader(0, 1, 400)}, steps{0: {UploadEnd: 1}}, true,
		},
		"held segments are no reason to roll others": {
			Disk{Spare: 50},
			[]Log{with(leader(0, 0, 900), func(l *Log) { l.Whole = Untiered }), leader(0, 0, 10)},
			steps{},
			false,
		},
		"other files have filled the disk": {
			Disk{Spare: -500}, []Log{leader(0, 1, 100, 100)}, steps{0: {EvictEnd: 1}}, false,
		},
		"paused uploads": {Disk{}, []Log{with(cached, func(l *Log) { l.Whole = Paused })}, steps{}, false},
		"a switch": {
			Disk{}, []Log{with(cached, func(l *Log) { l.SwitchFrom = 0 })}, steps{}, false,
		},
		"writes wait for a retry, and other logs make room meanwhile": {
			Disk{},
			[]Log{with(leader(0, 0, 300, 0), func(l *Log) { l.UploadFailures = maxFailures }), leader(0, 0, 10)},
			steps{1: {UploadEnd: 1}},
			true,
		},
		"failing uploads": {
			Disk{},
			[]Log{with(leader(0, 1, 8, 100, 100), func(l *Log) { l.UploadFailures = maxFailures + 1 })},
			steps{0: {EvictEnd: 1}},
			true,
		},
		"an open transaction": {
			Disk{}, []Log{with(leader(0, 0, 100, 100), func(l *Log) { l.StableEnd = 0 })}, steps{}, false,
		},
		"a segment that followers have not confirmed": {
			Disk{Spare: 0},
			[]Log{with(leader(0, 0, 300, 0), func(l *Log) { l.CommittedEnd, l.Waited = 0, time.Second }), leader(0, 0, 100)},
			steps{0: {UploadEnd: 1}, 1: {UploadEnd: 1}},
			true,
		},
		"an overdue follower names its first segment": {
			Disk{},
			[]Log{with(leader(0, 0, 100, 100, 100), func(l *Log) { l.Leads, l.Waited = false, overdueAfter })},
			steps{0: {UploadEnd: 2, Overdue: 1}},
			true,
		},
		"a stalled follower keeps asking": {Disk{Spare: 10}, []Log{stalled}, steps{0: {UploadEnd: 1, Overdue: 1}}, false},
		"a full stalled follower keeps asking": {
			Disk{Spare: -10}, []Log{stalled}, steps{0: {UploadEnd: 1, Overdue: 1}}, false,
		},
	} {
		c.disk.Total = 10_000
		if got := Plan(c.disk, c.logs); !maps.Equal(got.Steps, c.want) || got.Relief != c.relief {
			t.Errorf("%s: got %v and relief %t, want %v and %t", name, got.Steps, got.Relief, c.want, c.relief)
		}
	}
}

func TestPlanEvictsOnlyCopiesAndNeverDelaysInVain(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		logs := make([]Log, random.IntN(4))
		for i := range logs {
			sizes := make([]int64, 1+random.IntN(5))
			for k := range sizes {
				sizes[k] = random.Int64N(100)
			}
			offset := func() tiers.Offset { return tiers.Offset(random.IntN(2 * len(sizes))) }
			l := leader(random.Int64N(50), offset(), sizes...)
			l.SwitchFrom, l.StableEnd, l.CommittedEnd = offset(), offset(), offset()
			l.UploadFailures, l.Stalled = max(random.IntN(30)-22, 0), random.IntN(4) == 0
			l.Waited = time.Duration(random.IntN(4)) * 10 * time.Second
			if random.IntN(4) == 0 {
				l.Whole = []Use{Untiered, Paused, EvictionFails, TakeOver, Suspended, Disabled}[random.IntN(6)]
			}
			logs[i] = l
		}
		disk := Disk{Total: 3000, Spare: random.Int64N(300) - 100}
		d := Plan(disk, logs)
		for i, step := range d.Steps {
			l := logs[i]
			if l.Whole.Held() || step.EvictEnd > min(l.UploadedEnd, l.SwitchFrom, tiers.Offset(len(l.Segments)-1)) {
				t.Fatalf("step %+v for %+v", step, l)
			}
		}
		if d.Relief && len(d.Steps) == 0 && d.Usage[Retrying].Bytes == 0 {
			t.Fatalf("writes would wait although nothing happens: %+v, %+v", disk, logs)
		}
	}
}
