package plan

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func TestAgreed(t *testing.T) {
	in := func(next tiers.Offset) Replica { return Replica{InSync: true, Known: true, Next: next} }
	for name, c := range map[string]struct {
		want   tiers.Offset
		others []Replica
	}{
		"alone":                          {10, nil},
		"the slowest counts":             {7, []Replica{in(7), in(9)}},
		"never more than the leader has": {10, []Replica{in(12)}},
		"one that is not known yet":      {3, []Replica{in(7), {InSync: true}}},
		"one that is not in sync":        {10, []Replica{{Known: true, Next: 2}}},
		"one that may be in sync":        {5, []Replica{{Joining: true, Known: true, Next: 5}}},
	} {
		if got := Agreed(10, 3, c.others); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if got := Agreed(2, 3, []Replica{{InSync: true}}); got != 2 {
		t.Errorf("the leader has less than was agreed: %d", got)
	}
}

func TestInSync(t *testing.T) {
	f := InSyncFacts{Committed: 50, Began: 40, LogEnd: 60, Lag: 10 * time.Second}
	ago := func(d time.Duration) time.Time { return noon().Add(-d) }
	for name, c := range map[string]struct {
		r    Replica
		want bool
	}{
		"has everything, no recent fetch": {Replica{InSync: true, Known: true, Next: 60, CaughtUp: ago(time.Hour)}, true},
		"a little behind":                 {Replica{InSync: true, Known: true, Next: 1, CaughtUp: ago(10 * time.Second)}, true},
		"behind for too long":             {Replica{InSync: true, Known: true, Next: 59, CaughtUp: ago(11 * time.Second)}, false},
		"not heard of yet":                {Replica{InSync: true, CaughtUp: ago(time.Second)}, true},
		"never heard of":                  {Replica{InSync: true, CaughtUp: ago(time.Minute)}, false},
		"joins with what is committed":    {Replica{Known: true, Next: 50, CaughtUp: noon()}, true},
		"would leave again at once":       {Replica{Known: true, Next: 59, CaughtUp: ago(11 * time.Second)}, false},
		"lacks a committed record":        {Replica{Known: true, Next: 49, CaughtUp: noon()}, false},
		"has proven nothing":              {Replica{Next: 60, CaughtUp: noon()}, false},
	} {
		if got := f.Synced(c.r, noon()); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	f.Began = 55 // of a leader that has not heard of the others yet
	if f.Synced(Replica{Known: true, Next: 54, CaughtUp: noon()}, noon()) {
		t.Error("joins without what the leader began with")
	}
}
