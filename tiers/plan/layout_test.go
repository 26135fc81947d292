package plan

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// show is a layout as "[base,end) flags": d on disk, b in the bucket, a active, u being
// copied.
func show(segs []plugins.Segment) (out []string) {
	for _, s := range segs {
		text := fmt.Sprintf("[%d,%d) ", s.Base, s.End)
		for _, f := range []struct {
			flag plugins.SegmentFlags
			is   string
		}{{plugins.OnDisk, "d"}, {plugins.InBucket, "b"}, {plugins.Active, "a"}, {plugins.Uploading, "u"}} {
			if s.Has(f.flag) {
				text += f.is
			}
		}
		out = append(out, text)
	}
	return out
}

func TestLayout(t *testing.T) {
	for _, c := range []struct {
		name string
		bend func(*PassFacts)
		want []string
	}{
		{"both tiers", func(*PassFacts) {}, []string{"[0,10) b", "[10,20) b", "[20,30) db", "[30,40) d", "[40,50) da"}},
		{"being copied", func(f *PassFacts) { f.Total.Copying = 30 }, []string{"[0,10) b", "[10,20) b", "[20,30) db", "[30,40) du", "[40,50) da"}},
		{"the log starts in a segment", func(f *PassFacts) { f.Total.Floor, f.Total.Lineage = 15, lin(0, 15) }, []string{"[15,20) b", "[20,30) db", "[30,40) d", "[40,50) da"}},
		{"an active segment without records", func(f *PassFacts) { f.Total.Local = local(20, 100, 40, 30, 40) }, []string{"[0,10) b", "[10,20) b", "[20,30) db", "[30,40) d", "[40,40) da"}},
		{"nothing in the bucket", func(f *PassFacts) { f.Total.Rows, f.Total.Floor, f.Total.Lineage = nil, 20, lin(0, 20) }, []string{"[20,30) d", "[30,40) d", "[40,50) da"}},
		{"unreadable rows", func(f *PassFacts) { f.Total.Rows[2].State = tiers.DeleteStarted }, []string{"[0,10) b", "[10,20) b", "[20,30) d", "[30,40) d", "[40,50) da"}},
		{"cut at other offsets", func(f *PassFacts) {
			f.Total.Rows = append(f.Total.Rows[:2], remote(3, 24, 33, lin(0, 24)))
		}, []string{"[0,10) b", "[10,20) b", "[20,24) d", "[24,34) db", "[34,40) d", "[40,50) da"}},
	} {
		f := both()
		c.bend(&f)
		if got := show(AppendLayout(nil, f, slices.Values(f.Total.Rows))); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestLayoutHasNoHoles: whatever overlaps in the tiers, policies get the whole log, in
// order; and a log start that is held back is where one of its segments ends.
func TestLayoutHasNoHoles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := both()
		f.Total.Rows = nil
		for i := range rapid.IntRange(0, 5).Draw(t, "rows") {
			base := tiers.Offset(rapid.IntRange(0, 39).Draw(t, "base"))
			last := base + tiers.Offset(rapid.IntRange(0, int(39-base)).Draw(t, "more"))
			f.Total.Rows = append(f.Total.Rows, remote(i+1, base, last, lin(0, int64(base))))
		}
		slices.SortFunc(f.Total.Rows, func(a, b tiers.RemoteSegment) int { return int(a.Base - b.Base) })
		f.Total.Floor = tiers.Offset(rapid.IntRange(0, 45).Draw(t, "floor"))
		f.Total.Lineage = lin(0, int64(f.Total.Floor))
		segs := AppendLayout(nil, f, slices.Values(f.Total.Rows))
		p := plugins.Pass{Segments: segs}
		if err := p.Valid(); err != nil {
			t.Fatalf("%q: %v", show(segs), err)
		}
		if segs[0].Base != f.Total.Floor || segs[len(segs)-1].End != 50 || !segs[len(segs)-1].Has(plugins.Active) {
			t.Fatalf("%q of a log [%d,50)", show(segs), f.Total.Floor)
		}
		protected := tiers.Offset(rapid.IntRange(0, 50).Draw(t, "protected"))
		start := segs[rapid.IntRange(0, len(segs)-1).Draw(t, "due")].End
		pass := Pass{LogStart: start}
		pass.Protect(f, protected)
		if pass.LogStart > max(protected, f.Total.Floor) || pass.LogStart > start || pass.LogStart < f.Total.Floor {
			t.Fatalf("%d is protected, and the log starts at %d instead of %d", protected, pass.LogStart, start)
		}
	})
}
