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
	began := Progress{Snapshots: 5, Commits: 7, Revision: 9, Uploads: Uploads{4, 100, 50}}
	own := History{claim("1a"), append(startsAt(Progress{}, 1), startsAt(began, 2)...)}
	for name, c := range map[string]struct {
		marks []int64
		now   Progress
		want  Order
	}{
		"the state of the start":                 {[]int64{1}, began, Same},
		"its own later writes":                   {[]int64{1, 2}, Progress{9, 9, 10, Uploads{4, 200, 50}}, Same},
		"a later snapshot":                       {[]int64{1}, Progress{6, 7, 9, Uploads{}}, Diverged},
		"a later commit":                         {[]int64{1}, Progress{5, 8, 9, Uploads{}}, Diverged},
		"a later change":                         {[]int64{1}, Progress{5, 7, 10, Uploads{}}, Diverged},
		"a later upload":                         {[]int64{1}, Progress{5, 7, 9, Uploads{4, 101, 50}}, Diverged},
		"a later upload, with a failed snapshot": {[]int64{1}, Progress{4, 7, 9, Uploads{4, 101, 50}}, Diverged},
		"a newer segment":                        {[]int64{1}, Progress{5, 7, 9, Uploads{4, 90, 51}}, Diverged},
		"the uploads of earlier leaders":         {[]int64{1}, Progress{4, 7, 9, Uploads{3, 101, 50}}, Same},
		"a topic that was deleted":               {[]int64{1}, Progress{5, 7, 8, Uploads{4, 101, 50}}, Same},
		"a history that has gone on":             {[]int64{1, 3}, Progress{5, 8, 9, Uploads{}}, Diverged},
	} {
		live := claim("1a")
		live.Marks = startsAt(Progress{}, c.marks...)
		if got := own.Against(live, c.now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		live.Reached, live.Resumed = c.now, Progress{Snapshots: 99}
		rebuilt := ParseClaim(live.String() + " " + claim("2b").String())
		rebuilt.Marks = live.Marks
		if got := own.Against(rebuilt, Progress{99, 99, 99, Uploads{99, 999, 50}}); got != c.want {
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

// apart is a pause, in milliseconds, that ends a burst.
const apart = 60_001

func FuzzMarks(f *testing.F) {
	f.Add("1:aaaaaaaa:0:0 starts:*,5,6+2/1/2/3/4/5/6,7/1,x rebuilt:3")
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
		kept = kept.With(KeptClusterStarts, startsAt(Progress{Commits: at % 2}, at/2*apart)...)
		text = Marked(text, kept)
	}
	marks := ParseMarks(text)
	var want Starts
	for i := range int64(KeptStarts) {
		want = append(want, startsAt(Progress{Commits: 1}, (50+i)*apart)...)
	}
	if len(kept) != KeptClusterStarts || !slices.Equal(marks, want) {
		t.Errorf("got %d starts, and the marks %v", len(kept), marks)
	}
	if got := ParseClaim(text).String(); got != holders || !HasDroppedMarks(text) || Marked(text, kept[:1]) != text {
		t.Errorf("got the holders %q in %q", got, text)
	}
}

func TestCrashLoopDisplacesNoEarlierMark(t *testing.T) {
	marked := func(text string) *Claim { return &Claim{Marks: ParseMarks(text), DroppedMarks: HasDroppedMarks(text)} }
	text := Marked("", startsAt(Progress{Commits: 1}, 0))
	before := marked(text)
	// The first node of the burst has no progress, and the second has measured it late.
	all := slices.Concat(startsAt(Progress{}, apart+1), startsAt(Progress{Commits: 6}, apart+2),
		startsAt(Progress{Commits: 5}, apart))
	for i := range int64(5 * KeptStarts) {
		all = append(all, startsAt(Progress{Commits: 9}, 2*apart+2000*i)...)
	}
	for _, s := range all {
		text = Marked(text, Starts{s})
	}
	now := marked(text)
	for commits, want := range map[int64]Order{5: Same, 6: Diverged} {
		if got := now.Since(before, Progress{Commits: commits}); got != want {
			t.Errorf("a copy with %d commits: got %v", commits, got)
		}
	}
	for known, want := range map[int]Order{2: Unknown, len(all) / 2: Unknown, len(all) - 2: Same} {
		if got := now.Since(&Claim{Marks: all[:known]}, Progress{Commits: 6}); got != want {
			t.Errorf("a copy with %d starts of the burst: got %v", known, got)
		}
	}
	if i := slices.IndexFunc(all, func(s Start) bool { return !now.hasMark(s) }); i >= 0 || len(now.Marks) != KeptStarts {
		t.Errorf("%d marks lack start %d", len(now.Marks), i)
	}
}

func TestClaimWithoutACommonMarkVouchesForNoCopy(t *testing.T) {
	own, copied := &Claim{Marks: startsAt(Progress{Commits: 5}, 9)}, &Claim{Marks: startsAt(Progress{}, 1)}
	for name, c := range map[string]struct {
		bucket, copied *Claim
		commits        int64
		want           Order
	}{
		"a new claim":                    {own, copied, 5, Unknown},
		"one that shows a restore":       {own, copied, 6, Diverged},
		"no claim":                       {&Claim{}, copied, 5, Unknown},
		"a copy from before any mark":    {own, &Claim{}, 5, Same},
		"the same, with forgotten marks": {&Claim{Marks: own.Marks, DroppedMarks: true}, &Claim{}, 5, Unknown},
	} {
		if got := c.bucket.Since(c.copied, Progress{Commits: c.commits}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestDirectoryOutlastsTheMarksThatItsBucketHasDropped(t *testing.T) {
	own, bucket := claim("1a"), claim("1a")
	own.Marks, bucket.Marks = startsAt(Progress{Commits: 1}, 1, 2), startsAt(Progress{Commits: 5}, 3)
	if got := (History{Claim: own}).Against(bucket, Progress{Commits: 9}); got != Same {
		t.Errorf("got %v", got)
	}
}

// A cluster's database has no marks, and a single node drops them before the holders from which it was rebuilt.
func TestRebuildShowsARestoreWithoutItsMark(t *testing.T) {
	own := claim("1a 2b")
	own.Earlier[0].Rebuilt, own.Earlier[0].Resumed = true, Progress{Commits: 5}
	for commits, want := range map[int64]Order{5: Same, 6: Diverged} {
		if got := (History{Claim: ParseClaim(own.String())}).Against(claim("1a"), Progress{Commits: commits}); got != want {
			t.Errorf("a copy with %d commits: got %v", commits, got)
		}
	}
}

func TestFullListMissesNoStartOfItsOldestBurst(t *testing.T) {
	var all Starts
	for i := range int64(KeptClusterStarts) {
		all = append(all, startsAt(Progress{}, i*apart*2)...)
	}
	if all.Miss(startsAt(Progress{}, 5)) || !all.Miss(startsAt(Progress{}, apart)) {
		t.Error("only the start after the burst is missing")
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
