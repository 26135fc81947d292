package plugins

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const day = 24 * time.Hour

// healthyPass is a partition of ten closed segments and an active one, each of 100 records,
// 100 bytes and a day, the older ones in both tiers.
func healthyPass() *Pass {
	p := &Pass{
		LeaderEpoch: 3, Now: 100 * day.Milliseconds(), LogStart: 0, HighWatermark: 1050, LastStable: 1050, RemoteEnd: 900,
		Protected: Unprotected, TotalBytes: 1100, LocalBytes: 1100,
	}
	for i := range int64(11) {
		s := Segment{
			Base: tiers.Offset(100 * i), End: tiers.Offset(100 * (i + 1)), Size: 100, MaxTimestamp: p.Now - (11-i)*day.Milliseconds(),
			Flags: OnDisk | Sealed,
		}
		if i < 9 {
			s.Flags |= InBucket
		}
		if i == 10 {
			s.Flags = OnDisk | Active
		}
		p.Segments = append(p.Segments, s)
	}
	return p
}

// TestEnvelope checks that each rule blocks exactly its own decisions. There is one letter per
// segment: e expire, d drop local, o offload, c compact, p pin local.
func TestEnvelope(t *testing.T) {
	actions := map[rune]Action{'.': Keep, 'o': Offload, 'd': DropLocal, 'e': Expire, 'p': PinLocal, 'c': Compact}
	for _, c := range []struct {
		name, requested, gets string
		rule                  Rule
		change                func(e *Envelope, input, now *Pass, drift *time.Duration)
	}{
		{name: "what is in order", requested: "eeddd...co.", gets: "eeddd...co."},
		{name: "a hole", requested: "e.e........", gets: "e..........", rule: Prefix},
		{name: "the active one", requested: "eeeeeeeeeee", gets: "eeeeeeeeee.", rule: Prefix},
		{name: "held", requested: "eee........", gets: "e..........", rule: Prefix, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.Segments[1].Flags |= Held }},
		{name: "being copied", requested: "ee.........", gets: "e..........", rule: Prefix, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.Segments[1].Flags |= Uploading }},
		{name: "a consumer", requested: "eee........", gets: "ee.........", rule: Protected, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.Protected = 299 }},
		{name: "a transaction", requested: "eee........", gets: "ee.........", rule: Protected, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.LastStable = 299 }},
		{name: "not replicated", requested: "eee........", gets: "ee.........", rule: Protected, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.HighWatermark = 299 }},
		{name: "too young", requested: "eee........", gets: "ee.........", rule: Floor, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.MinAge = 10 * day }},
		{name: "too few bytes", requested: "eee........", gets: "ee.........", rule: Floor, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.MinBytes = 801 }},
		{name: "from the future", requested: "eee........", gets: "ee.........", rule: Floor, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.Segments[2].MaxTimestamp = p.Now + 1 }},
		{name: "a clock that was set", requested: "eed........", gets: "...........", change: func(_ *Envelope, _, _ *Pass, d *time.Duration) { *d = -2 * time.Hour }},
		{name: "not in the bucket", requested: "dddddddddd.", gets: "ddddddddd..", rule: Covered},
		{name: "a hole on disk", requested: "d.d........", gets: "d..........", rule: Covered},
		{name: "not known to be in the bucket", requested: "ddd........", gets: "dd.........", rule: Covered, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.RemoteEnd = 299 }},
		{name: "local bytes limit", requested: "ddd........", gets: "dd.........", rule: Covered, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.LocalBytes = 801 }},
		{name: "an open segment", requested: "..........o", gets: "...........", rule: Closed},
		{name: "a tenth", requested: "eeeee......", gets: "e..........", rule: Radius, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent = 10 }},
		{name: "a fifth", requested: "eeeee......", gets: "ee.........", rule: Radius, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent = 20 }},
		{name: "an hour", requested: "eeeee......", gets: "e..........", rule: Hourly, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) {
			e.Percent, e.Lately = 20, Spent{Segments: 12, Bytes: 900}
		}},
		{name: "an hour's bytes", requested: "eeeee......", gets: "e..........", rule: Hourly, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent, e.Lately = 20, Spent{Bytes: 1300} }},
		{name: "one in an hour", requested: "e..........", gets: "e..........", change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent = 0 }},
		{name: "an unknown last hour", requested: "e..........", gets: "...........", rule: Hourly, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent, e.Lately.Unknown = 33, true }},
		{name: "without a bound for an hour", requested: "ee.........", gets: "ee.........", change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.Percent, e.Lately = 34, Spent{9, 900, true} }},
		{name: "probation", requested: "ee.........", gets: "...........", rule: Probation, change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.DryRun = true }},
		{name: "probation on disk", requested: "e..d.......", gets: "...........", change: func(e *Envelope, _, _ *Pass, _ *time.Duration) { e.DryRun = true }},
		{name: "another leader", requested: "eedd.......", gets: "...........", rule: Unchanged, change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.LeaderEpoch++ }},
		{name: "another segment", requested: "eee........", gets: "ee.........", change: func(_ *Envelope, input, _ *Pass, _ *time.Duration) { input.Segments[2].End-- }},
		{name: "fewer than it knew", requested: "eedd.......", gets: "edd.......", change: func(_ *Envelope, _, p *Pass, _ *time.Duration) { p.Segments, p.LogStart = p.Segments[1:], 100 }},
	} {
		e, input, now, drift := Envelope{Percent: 100}, healthyPass(), healthyPass(), time.Minute
		if c.change != nil {
			c.change(&e, input, now, &drift)
		}
		var ds []Decision
		for _, a := range c.requested {
			ds = append(ds, Decision{Action: actions[a], Reason: 1})
		}
		got, cuts := e.Clamp(input, now, ds, drift)
		got = forAll(now, got)
		var want []Action
		for _, a := range c.gets {
			want = append(want, actions[a])
		}
		if !slices.EqualFunc(got, want, func(d Decision, a Action) bool { return d.Action == a }) {
			t.Errorf("%s: %v, cut %v", c.name, got, cuts)
		}
		if c.rule != "" && (len(cuts) == 0 || slices.ContainsFunc(cuts, func(k Cut) bool { return k.Rule != c.rule })) {
			t.Errorf("%s: cut by %v, want %s", c.name, cuts, c.rule)
		}
	}
}

// TestAlreadyEvictedSegment checks that evicting an evicted segment is not reported as blocked.
func TestAlreadyEvictedSegment(t *testing.T) {
	p := healthyPass()
	for i := range 2 {
		p.Segments[i].Flags &^= OnDisk
		p.LocalBytes -= p.Segments[i].Size
	}
	ds := slices.Repeat([]Decision{{Action: DropLocal}}, 3)
	got, cuts := Envelope{}.Clamp(p, p, ds, 0)
	if len(cuts) > 0 || got[0].Action != Keep || got[1].Action != Keep || got[2].Action != DropLocal {
		t.Errorf("%v, cut %v", got, cuts)
	}
}

// forAll adds the segments for which the envelope returned no decision.
func forAll(p *Pass, ds []Decision) []Decision {
	return append(ds, make([]Decision, len(p.Segments)-len(ds))...)
}

func randomPartition(rng *rand.Rand) *Pass {
	// Most bounds are somewhere behind the segments, so that a good part may go.
	at := func() tiers.Offset { return tiers.Offset(rng.IntN(3000)) }
	p := &Pass{
		LeaderEpoch: tiers.LeaderEpoch(rng.IntN(2)), Now: 1000, LogStart: tiers.Offset(50 * rng.IntN(4)),
		HighWatermark: at(), LastStable: at(), RemoteEnd: at(), Protected: at(),
	}
	for i := range rng.IntN(13) {
		s := Segment{
			Base: tiers.Offset(100 * i), End: tiers.Offset(100 * (i + 1)), Size: rng.Int64N(50), MaxTimestamp: rng.Int64N(1010) - 1, Flags: OnDisk | InBucket | Sealed,
		}
		if rng.IntN(4) == 0 {
			s.Flags = SegmentFlags(rng.IntN(128))
		}
		p.Segments = append(p.Segments, s)
		p.TotalBytes += s.Size
		if s.Has(OnDisk) {
			p.LocalBytes += s.Size
		}
	}
	return p
}

// TestNothingProtectedIsEverDeleted checks the invariants for arbitrary proposals and partition
// states.
func TestNothingProtectedIsEverDeleted(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	actions := []Action{Expire, Expire, Expire, DropLocal, DropLocal, Keep, Offload, PinLocal, Compact}
	expired, dropped := 0, 0
	for range 50_000 {
		p := randomPartition(rng)
		input := p
		if rng.IntN(5) == 0 {
			input = randomPartition(rng)
		}
		e := Envelope{
			MinAge: time.Duration(rng.IntN(2)*rng.IntN(500)) * time.Millisecond, MinBytes: rng.Int64N(100), LocalBytes: rng.Int64N(100), Percent: rng.IntN(101),
		}
		ds := make([]Decision, len(input.Segments))
		for i := range ds {
			ds[i].Action = actions[rng.IntN(len(actions))]
		}
		out, _ := e.Clamp(input, p, ds, 0)
		x, d := checkInvariants(t, e, p, forAll(p, out))
		expired, dropped = expired+x, dropped+d
	}
	if expired < 5000 || dropped < 5000 {
		t.Errorf("%d segments expired and %d left the disk: this test has seen nothing", expired, dropped)
	}
}

// checkInvariants states the requirements independently of Clamp's implementation.
func checkInvariants(t *testing.T, e Envelope, p *Pass, out []Decision) (expired, dropped int) {
	t.Helper()
	total, local, stays, staysLocal := p.TotalBytes, p.LocalBytes, false, false
	for i, s := range p.Segments {
		if out[i].Action != Expire {
			stays = stays || s.End > p.LogStart
		}
		switch out[i].Action {
		case Expire:
			expired++
			total -= s.Size
			if s.Has(OnDisk) {
				local -= s.Size
			}
			if stays || !s.Has(Sealed) || s.Has(Active) || s.Has(Held) || s.Has(Uploading) {
				t.Fatalf("%+v expired", s)
			}
			if s.End > p.Protected || s.End > p.HighWatermark || s.End > p.LastStable || s.MaxTimestamp > p.Now {
				t.Fatalf("%+v expired, which is protected", s)
			}
			if age := p.Now - s.MaxTimestamp; e.MinAge > 0 && (s.MaxTimestamp < 0 || age < e.MinAge.Milliseconds()) {
				t.Fatalf("%+v expired after %d ms", s, age)
			}
		case DropLocal:
			dropped++
			local -= s.Size
			if staysLocal || !s.Has(InBucket) || s.Has(Active) || s.End > p.RemoteEnd {
				t.Fatalf("%+v left the disk", s)
			}
		default:
			staysLocal = staysLocal || s.Has(OnDisk) && s.End > p.LogStart
		}
	}
	if expired > 0 && total < e.MinBytes || dropped > 0 && local < e.LocalBytes {
		t.Fatalf("%d bytes are left, %d on disk", total, local)
	}
	if expired > 1 && 100*expired > e.Percent*len(p.Segments) {
		t.Fatalf("%d of %d segments expired at once", expired, len(p.Segments))
	}
	return expired, dropped
}

func TestRecordsThatAreAlwaysKept(t *testing.T) {
	b := &Batch{CleanBefore: 12, Records: []Record{{Offset: 9}, {Offset: 10}, {Offset: 12}}}
	for last, want := range map[tiers.Offset][]bool{20: {true, true, false}, 10: {true, false, false}} {
		vs := []Verdict{{Drop: true}, {Drop: true}, {Drop: true}}
		kept := ClampVerdicts(b, last, vs)
		if got := []bool{vs[0].Drop, vs[1].Drop, vs[2].Drop}; !slices.Equal(got, want) || kept != 3-len(slices.DeleteFunc(got, func(d bool) bool { return !d })) {
			t.Errorf("the last one is %d: %v, %d kept", last, vs, kept)
		}
	}
	for _, c := range []struct {
		dropped, records int
		usual            float64
		want             bool
	}{{901, 1000, -1, true}, {900, 1000, -1, false}, {999, 999, -1, false}, {400, 1000, 0.1, true}, {300, 1000, 0.1, false}, {0, 0, 0, false}} {
		if got := DropsTooMuch(c.dropped, c.records, c.usual); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
