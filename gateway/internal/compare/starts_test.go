package compare

import (
	"slices"
	"testing"
	"time"
)

func TestFirstStartThatABucketLacks(t *testing.T) {
	var starts Starts
	for i, holder := range []string{"2b", "3d", "4e"} {
		starts = starts.With(KeptStarts, Start{Progress: Progress{Commits: int64(i + 2)}, Holder: claim(holder).String()})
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
		got, ok := starts.firstUnknownTo(claim(c.bucket), claim(c.own))
		if ok != (c.want > 0) || ok && got.Commits != c.want {
			t.Errorf("%s: got %+v, %t", name, got, ok)
		}
	}
}

func startsAt(p Progress, ms ...int64) (all Starts) {
	for _, at := range ms {
		all = append(all, Start{Progress: p, At: time.UnixMilli(at)})
	}
	return all
}

func TestClusterDivergesFromWritesThatItsStartLacked(t *testing.T) {
	began := Progress{Snapshots: 5, Commits: 7, Revision: 9, Uploaded: 100}
	own := History{claim("1a"), append(startsAt(Progress{}, 1), startsAt(began, 2)...)}
	for name, c := range map[string]struct {
		marks []int64
		now   Progress
		want  Order
	}{
		"the state of the start":     {[]int64{1}, began, Same},
		"its own later writes":       {[]int64{1, 2}, Progress{9, 9, 10, 200}, Same},
		"a later snapshot":           {[]int64{1}, Progress{6, 7, 9, 0}, Diverged},
		"a later commit":             {[]int64{1}, Progress{5, 8, 9, 0}, Diverged},
		"a later change":             {[]int64{1}, Progress{5, 7, 10, 0}, Diverged},
		"a later upload":             {[]int64{1}, Progress{5, 7, 9, 101}, Diverged},
		"a topic that was deleted":   {[]int64{1}, Progress{5, 7, 8, 101}, Same},
		"a history that has gone on": {[]int64{1, 3}, Progress{5, 8, 9, 0}, Diverged},
	} {
		live := claim("1a")
		live.Marks = startsAt(Progress{}, c.marks...)
		if got := own.Against(live, c.now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		live.Progress = c.now
		rebuilt := ParseClaim(live.String() + " " + claim("2b").String())
		rebuilt.Marks = live.Marks
		if got := own.Against(rebuilt, Progress{99, 99, 99, 999}); got != c.want {
			t.Errorf("%s, after a rebuild: got %v", name, got)
		}
	}
}

func TestImportedClusterContinuesAClaimThatBeganAgain(t *testing.T) {
	own := History{claim("1a 2b"), append(Starts{{Holder: claim("1a").String()}}, startsAt(Progress{}, 7)...)}
	bucket := claim("2b")
	bucket.Marks = startsAt(Progress{}, 7)
	if got := own.Against(bucket, Progress{Commits: 1}); got != Same {
		t.Errorf("got %v", got)
	}
}

func TestHistoryIsUnknownWithoutCommonEvidence(t *testing.T) {
	var many Starts
	for at := range int64(KeptClusterStarts) {
		many = append(many, startsAt(Progress{}, at)...)
	}
	for name, c := range map[string]struct {
		own    History
		bucket *Claim
		want   Order
	}{
		"a lost claim":             {History{Claim: claim("1a")}, nil, Unknown},
		"a claim that began again": {History{Claim: claim("1a 2b")}, claim("1z"), Unknown},
		"forgotten starts":         {History{claim("1a"), many}, claim("1a"), Unknown},
		"a copy from before all":   {History{claim("1a"), many[1:]}, claim("1a"), Same},
		"a new directory":          {History{}, nil, Same},
	} {
		if got := c.own.Against(c.bucket, Progress{}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func between(from, end int64) (all []int64) {
	for ; from < end; from++ {
		all = append(all, from)
	}
	return all
}

func FuzzMarks(f *testing.F) {
	f.Add("1:aaaaaaaa:0:0 starts:5,6/1/2/3/4,7/1,x rebuilt:3")
	f.Fuzz(func(t *testing.T, text string) {
		start := startsAt(Progress{Commits: 1}, 1<<50)
		once := Marked(text, start)
		if twice := Marked(once, nil); twice != once || !slices.Equal(ParseHolders(once), ParseHolders(text)) {
			t.Errorf("got %q, and then %q", once, twice)
		}
	})
}

func TestClaimKeepsItsHoldersAndItsLastMarks(t *testing.T) {
	holders := claim("1a 2b").String()
	text, kept := holders, Starts{}
	for at := range int64(300) {
		kept = kept.With(KeptClusterStarts, startsAt(Progress{Commits: at % 2}, at/2)...)
		text = Marked(text, kept)
	}
	marks := ParseMarks(text)
	want := append(startsAt(Progress{}, between(50, 130)...), startsAt(Progress{Commits: 1}, between(130, 150)...)...)
	if len(kept) != KeptClusterStarts || !slices.Equal(marks, want) {
		t.Errorf("got %d starts, and the marks %v", len(kept), marks)
	}
	if got := ParseClaim(text).String(); got != holders || Marked(text, kept[:1]) != text {
		t.Errorf("got the holders %q in %q", got, text)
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
