package plan

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// The log has undone a trim to offset 50.
func TestOnlyADifferenceBelowACommonEpochCorrectsALog(t *testing.T) {
	own := epochsAt(1, 0, 3, 20, 5, 40, 7, 70)
	replica := func(epochs ...int) EpochWitness { return EpochWitness{Lineage: epochsAt(epochs...)} }
	confirmed := func(localStart tiers.Offset, epochs ...int) EpochWitness {
		return EpochWitness{Lineage: epochsAt(epochs...), LocalStart: localStart, Confirmed: true}
	}
	for name, c := range map[string]struct {
		others []EpochWitness
		want   string // empty for no change
	}{
		"the same log":                  {others: []EpochWitness{{Lineage: own}, {}}},
		"a log that diverges later":     {others: []EpochWitness{replica(1, 0, 3, 20, 4, 30)}},
		"a log that knows less":         {others: []EpochWitness{confirmed(45, 5, 45, 7, 70)}},
		"a later start of an epoch":     {others: []EpochWitness{confirmed(0, 1, 0, 3, 20, 5, 45)}},
		"a difference beyond the trim":  {others: []EpochWitness{replica(1, 0, 3, 20, 5, 40, 7, 60)}},
		"an earlier epoch":              {others: []EpochWitness{replica(1, 0, 5, 40)}},
		"a guess of the earlier epoch":  {others: []EpochWitness{confirmed(40, 1, 0, 5, 40)}},
		"a guess of the first epoch":    {others: []EpochWitness{confirmed(45, 5, 0)}},
		"an earlier start of an epoch":  {[]EpochWitness{replica(1, 0, 3, 20, 5, 30)}, "{1:0, 3:20, 5:30, 7:70}"},
		"a later epoch":                 {[]EpochWitness{replica(1, 0, 4, 10, 5, 40)}, "{1:0, 4:10, 5:40, 7:70}"},
		"an upload of the middle":       {[]EpochWitness{confirmed(0, 5, 35)}, "{1:0, 3:20, 5:35, 7:70}"},
		"an unclean election, for sure": {[]EpochWitness{confirmed(0, 1, 0, 5, 40)}, "{1:0, 5:40, 7:70}"},
		"a confirmed log before another": {
			[]EpochWitness{confirmed(0, 1, 0, 5, 40), {Lineage: own}}, "{1:0, 5:40, 7:70}",
		},
	} {
		if c.want == "" {
			c.want = own.String()
		}
		if got := CorrectEpochs(own, 50, c.others...).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// If both replicas yielded, or neither, they would go on serving different records.
func TestCorrectedLogsAgreeBelowTheirLastCommonEpoch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := anyLineages.Draw(t, "a"), anyLineages.Draw(t, "b")
		below := tiers.Offset(rapid.IntRange(0, 30).Draw(t, "below"))
		limited := CorrectEpochs(a, below, EpochWitness{Lineage: b, Confirmed: rapid.Bool().Draw(t, "confirmed")})
		from := max(below, a[0].Start)
		if limited.Valid() != nil || !slices.Equal(limited.TruncateStart(from), a.TruncateStart(from)) {
			t.Fatalf("got %s from %s", limited, a)
		}

		i, j := lastCommonEpoch(a, b)
		if i < 0 || j < 0 {
			return
		}
		from, end := max(a[0].Start, b[0].Start), max(a[i].Start, b[j].Start)
		if i+1 < len(a) && a[i+1].Start <= end || j+1 < len(b) && b[j+1].Start <= end {
			return // one has left that epoch before the other has a record of it
		}
		x, y := CorrectEpochs(a, end, EpochWitness{Lineage: b}), CorrectEpochs(b, end, EpochWitness{Lineage: a})
		if !slices.Equal(x.Slice(from, end), y.Slice(from, end)) {
			t.Fatalf("%s became %s, and %s became %s", a, x, b, y)
		}
	})
}
