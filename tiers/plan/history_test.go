package plan

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestPossibleTailsIncludeTheTail(t *testing.T) {
	type upload struct {
		base, end       tiers.Offset
		epoch, uploader tiers.LeaderEpoch
	}
	for name, c := range map[string]struct {
		uploads  []upload
		possible []tiers.Offset
		tail     tiers.Offset
	}{
		"one leader":          {[]upload{{0, 5, 0, 0}, {5, 9, 0, 0}}, []tiers.Offset{5}, 5},
		"a clean election":    {[]upload{{0, 5, 0, 0}, {5, 9, 1, 1}}, []tiers.Offset{5}, 5},
		"an unclean election": {[]upload{{0, 3, 0, 0}, {3, 4, 1, 1}, {5, 9, 0, 0}}, []tiers.Offset{3, 5}, 3},
		"a later rewrite":     {[]upload{{0, 5, 0, 1}, {5, 9, 0, 0}}, []tiers.Offset{0, 5}, 5},
	} {
		var possible []tiers.RemoteSegment
		for i, u := range c.uploads {
			possible = PossibleTails(possible, tiers.RemoteSegment{
				ID: tiers.SegmentID{byte(i + 1)}, Base: u.base, End: u.end, CopierEpoch: u.uploader,
				Epochs: tiers.Lineage{{Epoch: u.epoch, Start: u.base}},
			})
		}
		var bases []tiers.Offset
		var found []Found
		for _, s := range possible {
			bases = append(bases, s.Base)
			found = append(found, Found{Segment: s, Lineage: tiers.Lineage{{Epoch: s.Epochs.Last()}}})
		}
		if tail, ok := TailOf(found); !ok || tail.Base != c.tail || !slices.Equal(bases, c.possible) {
			t.Errorf("%s: the tail begins at %d, among %v", name, tail.Base, bases)
		}
	}
}

func TestTailsAreComparedByTheirUploaders(t *testing.T) {
	upload := func(id byte, base, end tiers.Offset, epoch, uploader tiers.LeaderEpoch) []Found {
		lineage := tiers.Lineage{{Epoch: epoch, Start: base}}
		s := tiers.RemoteSegment{ID: tiers.SegmentID{id}, Base: base, End: end, CopierEpoch: uploader, Epochs: lineage}
		return []Found{{Segment: s, Lineage: lineage}}
	}
	for name, c := range map[string]struct {
		first, second []Found
		want          int
	}{
		"a longer log":                {upload(1, 5, 9, 0, 0), upload(2, 0, 5, 0, 0), 1},
		"a merged segment":            {upload(1, 0, 9, 0, 1), upload(2, 5, 9, 0, 0), 0},
		"records of an earlier epoch": {upload(1, 10, 20, 0, 2), upload(2, 10, 15, 1, 1), 1},
	} {
		if got := CompareTails(c.first, c.second); got != c.want || CompareTails(c.second, c.first) != -c.want {
			t.Errorf("%s: got %d", name, got)
		}
	}
}
