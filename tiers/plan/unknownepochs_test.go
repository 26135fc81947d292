package plan

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// epochsAt builds a lineage from pairs of an epoch and its start.
func epochsAt(pairs ...int) (l tiers.Lineage) {
	for i := 0; i < len(pairs); i += 2 {
		l = append(l, tiers.EpochStart{Epoch: tiers.LeaderEpoch(pairs[i]), Start: tiers.Offset(pairs[i+1])})
	}
	return l
}

func TestOnlyAReplicaWithTheFirstKnownEpochSuppliesEarlierOnes(t *testing.T) {
	known := epochsAt(5, 50, 7, 70)
	for name, c := range map[string]struct {
		others []tiers.Lineage
		want   string
	}{
		"the whole log":              {[]tiers.Lineage{epochsAt(1, 0, 5, 40, 7, 70)}, "{1:0, 5:40, 7:70}"},
		"a log that diverges later":  {[]tiers.Lineage{epochsAt(1, 0, 5, 40, 6, 60)}, "{1:0, 5:40, 7:70}"},
		"a log that ends earlier":    {[]tiers.Lineage{epochsAt(1, 0, 3, 20)}, "{5:50, 7:70}"},
		"a log that diverged before": {[]tiers.Lineage{epochsAt(1, 0, 6, 40)}, "{5:50, 7:70}"},
		"a log that knows less":      {[]tiers.Lineage{epochsAt(5, 60, 7, 70), nil}, "{5:50, 7:70}"},
		"two logs that overlap":      {[]tiers.Lineage{epochsAt(1, 0, 3, 20), epochsAt(3, 30, 5, 40)}, "{1:0, 3:20, 5:40, 7:70}"},
	} {
		if got := ExtendEpochs(known, c.others...).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestUnknownOffsetsGetTheFirstKnownEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		uploaded tiers.Lineage
		end      tiers.Offset
		want     string
		unknown  Range
	}{
		"after the uploads": {epochsAt(1, 0, 3, 20), 30, "{1:0, 3:20, 5:30}", Range{30, 50}},
		"without uploads":   {nil, 10, "{5:10}", Range{10, 50}},
		"without a gap":     {epochsAt(1, 0, 4, 60), 70, "{1:0, 5:50}", Range{50, 50}},
	} {
		got, unknown := GuessEpochs(c.uploaded, c.end, tiers.EpochStart{Epoch: 5, Start: 50})
		if got.String() != c.want || unknown != c.unknown {
			t.Errorf("%s: got %s and %v, want %s and %v", name, got, unknown, c.want, c.unknown)
		}
	}
}

func TestLogYieldsOnlyTheEpochsOfAnAcceptedLoss(t *testing.T) {
	own := epochsAt(1, 10, 3, 20, 5, 40, 7, 70)
	for name, c := range map[string]struct {
		epoch   tiers.LeaderEpoch
		offsets Range
		want    string
	}{
		"a guess":                     {5, Range{15, 50}, "{1:10, 5:15, 7:70}"},
		"a guess below the log start": {5, Range{0, 40}, "{5:10, 7:70}"},
		"an ordinary loss":            {5, Range{40, 50}, own.String()},
		"another history":             {4, Range{15, 50}, own.String()},
		"records after the loss":      {5, Range{15, 30}, own.String()},
	} {
		if got := YieldEpochs(own, c.epoch, c.offsets).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
