package plan

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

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
		"two logs that overlap": {
			[]tiers.Lineage{epochsAt(1, 0, 3, 20), epochsAt(3, 30, 5, 40)}, "{1:0, 3:20, 5:40, 7:70}",
		},
	} {
		if got := ExtendEpochs(known, c.others...).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// The log has undone a trim to offset 50, and knows only that this has epoch 5. The bucket has [0,20) in epoch 1.
func TestUnknownEpochsComeFromCommittedRecords(t *testing.T) {
	replica := func(committed, end tiers.Offset, epochs ...int) EpochWitness {
		return EpochWitness{Lineage: epochsAt(epochs...), Committed: committed, End: end, Node: 2}
	}
	for name, c := range map[string]struct {
		change func(*UnknownEpochs)
		others []EpochWitness
		want   string
	}{
		"no other records": {want: "{1:0, 5:50} []"},
		"no uploads":       {change: func(u *UnknownEpochs) { u.Uploaded = EpochWitness{} }, want: "{5:0} []"},
		"a stopped replica": {
			change: func(u *UnknownEpochs) { u.Silent = []tiers.NodeID{3} }, want: "{1:0, 5:20} [{{20 50} 5 3}]",
		},
		"committed records":   {others: []EpochWitness{replica(40, 40, 1, 0, 3, 30)}, want: "{1:0, 3:30, 5:50} []"},
		"an uncommitted tail": {others: []EpochWitness{replica(30, 40, 1, 0)}, want: "{1:0, 5:30} [{{30 50} 5 2}]"},
		"an uncommitted tail beyond the trim": {
			change: func(u *UnknownEpochs) { u.Trimmed = 39 },
			others: []EpochWitness{replica(20, 40, 1, 0, 3, 30)}, want: "{1:0, 3:30, 5:50} []",
		},
		"an uncommitted tail up to the trim": {
			change: func(u *UnknownEpochs) { u.Trimmed = 40 },
			others: []EpochWitness{replica(30, 40, 1, 0)}, want: "{1:0, 5:30} [{{30 50} 5 2}]",
		},
		"an uncommitted tail that a later epoch discards": {
			change: func(u *UnknownEpochs) { u.Trimmed = 0 },
			others: []EpochWitness{replica(20, 45, 1, 0), replica(20, 35, 1, 0, 3, 30)}, want: "{1:0, 3:30, 5:50} []",
		},
		"an uncommitted tail that an election has cut": {
			change: func(u *UnknownEpochs) { u.Trimmed = 0 },
			others: []EpochWitness{replica(30, 60, 1, 0)}, want: "{1:0, 5:30} [{{30 50} 5 2}]",
		},
		"committed records that an election has cut": {
			others: []EpochWitness{replica(55, 60, 1, 0)}, want: "{1:0, 5:20} [{{20 50} 5 2}]",
		},
		"an uncommitted tail and a stopped replica": {
			change: func(u *UnknownEpochs) { u.Trimmed, u.Silent = 0, []tiers.NodeID{3} },
			others: []EpochWitness{replica(20, 50, 1, 0)}, want: "{1:0, 5:20} [{{20 50} 5 3}]",
		},
		"committed records and a stopped replica": {
			change: func(u *UnknownEpochs) { u.Silent = []tiers.NodeID{3} },
			others: []EpochWitness{replica(50, 50, 1, 0)}, want: "{1:0, 5:20} [{{20 50} 5 3}]",
		},
		"uploads up to the known epoch, and a stopped replica": {
			change: func(u *UnknownEpochs) { u.Uploaded.Committed, u.Silent = 60, []tiers.NodeID{3} },
			want:   "{1:0, 5:50} []",
		},
		"a later epoch that discards committed records": {
			others: []EpochWitness{replica(35, 35, 1, 0, 3, 30), replica(45, 45, 1, 0)}, want: "{1:0, 3:30, 5:50} []",
		},
		"a history that the bucket has replaced": {
			others: []EpochWitness{replica(40, 40, 1, 0, 3, 10)}, want: "{1:0, 5:20} [{{20 50} 5 2}]",
		},
		"an epoch after the known one": {
			others: []EpochWitness{replica(45, 45, 1, 0, 6, 30)}, want: "{1:0, 5:30} [{{30 50} 5 2}]",
		},
		"a replica that knows only later offsets": {
			others: []EpochWitness{replica(50, 50, 3, 40), replica(25, 30, 1, 0)},
			want:   "{1:0, 3:25, 5:50} [{{25 40} 3 2}]",
		},
	} {
		u := UnknownEpochs{Known: epochsAt(5, 50), Uploaded: EpochWitness{Lineage: epochsAt(1, 0), Committed: 20}}
		u.Trimmed, u.Replicas = 50, c.others
		if c.change != nil {
			c.change(&u)
		}
		if got := fmt.Sprint(u.Guess()); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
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

var anyLineages = rapid.Custom(func(t *rapid.T) (l tiers.Lineage) {
	next := tiers.EpochStart{Epoch: -1, Start: -1}
	for range rapid.IntRange(1, 4).Draw(t, "epochs") {
		next.Epoch += tiers.LeaderEpoch(rapid.IntRange(1, 3).Draw(t, "epoch"))
		next.Start += tiers.Offset(rapid.IntRange(1, 6).Draw(t, "start"))
		l = append(l, next)
	}
	return l
})

// A lineage that is invalid, or that changes a known epoch, would keep the log closed for good.
func TestGuessIsValidAndKeepsTheKnownEpochs(t *testing.T) {
	witnesses := rapid.Custom(func(t *rapid.T) EpochWitness {
		committed := tiers.Offset(rapid.IntRange(0, 24).Draw(t, "committed"))
		end := committed + tiers.Offset(rapid.IntRange(0, 4).Draw(t, "uncommitted"))
		return EpochWitness{Lineage: anyLineages.Draw(t, "lineage").TruncateEnd(end), Committed: committed, End: end}
	})
	rapid.Check(t, func(t *rapid.T) {
		known := anyLineages.Draw(t, "known")
		u := UnknownEpochs{
			LogStart: tiers.Offset(rapid.IntRange(0, 3).Draw(t, "log start")), Known: known[len(known)/2:],
			Trimmed:     tiers.Offset(rapid.IntRange(0, 24).Draw(t, "trimmed")),
			Uploaded:    witnesses.Draw(t, "uploaded"),
			Interrupted: rapid.SliceOfN(witnesses, 0, 1).Draw(t, "interrupted"),
			Replicas:    rapid.SliceOfN(witnesses, 0, 3).Draw(t, "replicas"),
			Silent:      make([]tiers.NodeID, rapid.IntRange(0, 1).Draw(t, "silent")),
		}
		got, contested := u.Guess()
		if got.Valid() != nil || !slices.Equal(got.TruncateStart(u.Known[0].Start), u.Known) {
			t.Fatalf("got %s from %s", got, u.Known)
		}
		for _, c := range contested {
			whole := tiers.Lineage{{Epoch: c.Epoch, Start: c.From}}
			if c.From < u.LogStart || c.End > u.Known[0].Start || !slices.Equal(got.Slice(c.From, c.End), whole) {
				t.Fatalf("%s does not have the contested range %v", got, c)
			}
		}
	})
}
