package compare

import (
	"testing"
	"time"
)

func TestFirstStartThatABucketLacks(t *testing.T) {
	var starts Starts
	for i, holder := range []string{"2b", "3d", "4e"} {
		starts = starts.With(Start{Progress: Progress{Commits: int64(i + 2)}, Holder: claim(holder).String()})
	}
	for name, c := range map[string]struct {
		own, bucket string
		want        int64 // the commits of the start, or 0
	}{
		"the live bucket":            {"1a 2b 3d 4e", "1a 2b 3d 4e", 0},
		"a successor":                {"1a 2b 3d 4e", "1a 2b 3d 4e 5:eeeeeeee:0:0", 0},
		"an earlier copy":            {"1a 2b 3d 4e", "1a 2b", 3},
		"another branch":             {"1a 2b 3d 4e", "1a 2b 3d 4z", 4},
		"a copy from before all":     {"1a 2b 3d 4e", "1a", 2},
		"a copy of its own rebuild":  {"1a 2b 3z 4e", "1a 2b 3z", 0},
		"a claim that started again": {"1a 2b 3d 4e", "1z", 0},
	} {
		got, ok := starts.FirstUnknownTo(claim(c.bucket), claim(c.own))
		if ok != (c.want > 0) || ok && got.Commits != c.want {
			t.Errorf("%s: got %+v, %t", name, got, ok)
		}
	}
}

func TestClusterLacksOnlyWritesFromBeforeItsStart(t *testing.T) {
	at := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	starts := Starts{}.With(Start{Progress: Progress{Snapshots: 5, Commits: 7}, At: at})
	long, just := at.Add(-2*time.Minute).UnixMilli(), at.Add(-time.Second).UnixMilli()
	for name, c := range map[string]struct {
		extent Extent
		now    time.Time
		want   bool
	}{
		"the same progress":       {Extent{Progress{5, 7}, long, long}, at, false},
		"an earlier snapshot":     {Extent{Progress{6, 7}, long, long}, at, true},
		"an earlier commit":       {Extent{Progress{5, 8}, long, long}, at, true},
		"a commit after the last": {Extent{Progress{5, 8}, long, just}, at, false},
		"a start in the future":   {Extent{Progress{6, 8}, long, long}, at.Add(-time.Hour), false},
	} {
		bucket := &Claim{Earlier: []Holder{{Generation: 1, Rebuilt: true, Extent: c.extent}}}
		bucket = ParseClaim(bucket.String())
		if got := starts.LackRebuild(bucket, nil, c.now); got != c.want || starts.LackRebuild(bucket, bucket, c.now) {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestStartsAreBounded(t *testing.T) {
	var node, cluster Starts
	for i := range int64(300) {
		node = node.With(Start{Holder: NewHolder(i, "node").String()})
		cluster = cluster.With(Start{At: time.Unix(i/2, 0)})
	}
	if len(node) != KeptEntries || len(cluster) != keptClusterStarts || cluster[0].At.Unix() != 130 {
		t.Errorf("got %d starts of a node, and %+v", len(node), cluster)
	}
}

func TestDatabaseMissesAStartOnlyWithinItsList(t *testing.T) {
	at := func(seconds ...int64) (all Starts) {
		for _, s := range seconds {
			all = append(all, Start{At: time.Unix(s, 0)})
		}
		return all
	}
	for seen, want := range map[int64]bool{1: false, 2: false, 3: true, 4: false, 5: true} {
		if got := at(2, 4).Miss(at(0, seen)); got != want || at().Miss(at(seen)) {
			t.Errorf("the start at %d: got %t", seen, got)
		}
	}
}
