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
