package compare

import (
	"slices"
	"testing"
	"time"
)

// apart is a pause, in milliseconds, that ends a burst.
const apart = 60_001

func commits(n int64) Progress { return Progress{Commits: n} }

// withStarts adds starts that have the same progress, at Unix times in milliseconds.
func withStarts(all Marks, began Progress, ms ...int64) Marks {
	for _, at := range ms {
		all = all.With(time.UnixMilli(at), began)
	}
	return all
}

func FuzzMarks(f *testing.F) {
	f.Add("1:aaaaaaaa:0:0 starts:*,5,6+2/1/2/3/4/5/6,7/1,x rebuilt:3")
	f.Fuzz(func(t *testing.T, text string) {
		marks := withStarts(ParseMarks(text), commits(1), 1<<50)
		once := marks.In(text)
		twice := ParseMarks(once).Then(marks).In(once)
		if twice != once || !slices.Equal(ParseHolders(once), ParseHolders(text)) {
			t.Errorf("got %q, and then %q", once, twice)
		}
	})
}

func TestClaimKeepsItsHoldersAndItsLastMarks(t *testing.T) {
	c, want := claim("1a 2b"), Marks{dropped: true}
	for i := range int64(150) {
		c.Marks = withStarts(withStarts(c.Marks, Progress{}, i*apart), commits(1), i*apart)
		c = ParseClaim(c.String())
		if i >= 150-keptMarks {
			want = withStarts(want, commits(1), i*apart)
		}
	}
	if got := c.Remembering(claim("1a")).String(); got != claim("1a 2b").String()+" "+want.String() {
		t.Errorf("got %q", got)
	}
}

func TestMarksContinue(t *testing.T) {
	const progress = "/1/2/3/4/5/6"
	for name, c := range map[string]struct{ own, other, want string }{
		"later starts":             {"1,2", "2,3,4", "1,2,3,4"},
		"earlier ones":             {"*,2,3", "1,2", "*,2,3"},
		"a progress":               {"1,2", "1" + progress, "1" + progress + ",2"},
		"another branch":           {"1,2", "1,3", "1,2,3"},
		"the rest of a burst":      {"1,2", "1+5,7", "1,2,1+5,7"},
		"a burst that it has":      {"1,6", "1+5,7", "1,6,7"},
		"a gap":                    {"1,2", "*,8,9", "*,8,9"},
		"no marks in the other":    {"1,2", "", "1,2"},
		"no marks of its own, yet": {"", "*,1", "*,1"},
	} {
		got := ParseMarks(marksPrefix + c.own).Then(ParseMarks(marksPrefix + c.other))
		if got.String() != marksPrefix+c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestCrashLoopDisplacesNoEarlierMark(t *testing.T) {
	before := withStarts(Marks{}, commits(1), 0)
	// The first node of the burst has no progress, and the second has measured it late.
	now := withStarts(withStarts(withStarts(before, Progress{}, apart+1), commits(6), apart+2), commits(5), apart)
	var during []Marks
	for i := range int64(5 * keptMarks) {
		now = withStarts(now, commits(9), 3*apart+2000*i)
		during = append(during, now)
	}
	for reached, want := range map[int64]Order{5: Same, 6: Diverged} {
		if got := now.Since(Progress{}, before, commits(reached)); got != want || len(now.list) != keptMarks {
			t.Errorf("a copy with %d commits: got %v from %d marks", reached, got, len(now.list))
		}
	}
	for known, want := range map[int]Order{0: Forgotten, len(during) / 2: Forgotten, len(during) - singleMarks: Same} {
		if got := now.Since(Progress{}, during[known], commits(6)); got != want {
			t.Errorf("a copy with %d starts of the loop: got %v", known, got)
		}
	}
	restoredBeside := withStarts(before, commits(1), 3*apart+1001)
	if got := restoredBeside.Since(Progress{}, now, commits(9)); got != Forgotten {
		t.Errorf("a start of another history during the loop: got %v", got)
	}
}

func TestMarksWithoutACommonOneVouchForNoCopy(t *testing.T) {
	const own = "9/0/5/0/0/0/0"
	for name, c := range map[string]struct {
		bucket, copied string
		commits        int64
		want           Order
	}{
		"a new claim":                  {own, "1", 5, Unknown},
		"one that shows a restore":     {own, "1", 6, Diverged},
		"no claim":                     {"", "1", 5, Unknown},
		"a copy from before any mark":  {own, "", 5, Same},
		"the same, with dropped marks": {"*," + own, "", 5, Forgotten},
		"a copy that has dropped it":   {own, "*,10", 6, Forgotten},
	} {
		got := ParseMarks(marksPrefix+c.bucket).Since(Progress{}, ParseMarks(marksPrefix+c.copied), commits(c.commits))
		if got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestDatabaseMissesAStartOnlyWithinItsList(t *testing.T) {
	database := withStarts(Marks{}, Progress{}, 2, 4)
	for seen, want := range map[int64]bool{1: false, 2: false, 3: true, 4: false, 5: true} {
		disk := withStarts(Marks{}, Progress{}, 0, seen)
		if got := database.Miss(disk, time.Time{}); got != want {
			t.Errorf("the start at %d: got %t", seen, got)
		}
		if (Marks{}).Miss(disk, time.Time{}) || database.Miss(disk, time.UnixMilli(6)) {
			t.Errorf("a database without marks, or a later one, misses the start at %d", seen)
		}
	}
}

func TestFullListMissesNoStartOfItsOldestBurst(t *testing.T) {
	all := withStarts(Marks{dropped: true}, Progress{}, 0, 2*apart)
	misses := func(at int64) bool { return all.Miss(withStarts(Marks{}, Progress{}, at), time.Time{}) }
	if misses(5) || !misses(apart) {
		t.Error("only the start after the burst is missing")
	}
}

func TestCopyThatWasRestoredFromAHistoryDoesNotContinueIt(t *testing.T) {
	const restored = "1,3/0/5/0/0/0/0"
	for name, c := range map[string]struct {
		marks       string
		own, copied int64
		want        Order
	}{
		"an older state of the copy":  {"1", 5, 9, Same},
		"the original has gone on":    {"1", 6, 9, Forgotten},
		"it has gone further":         {"1", 10, 9, Forgotten},
		"and has started again":       {"1,2/0/10/0/0/0/0", 0, 9, Forgotten},
		"the copy has written none":   {"1,2/0/10/0/0/0/0", 10, 5, Same},
		"it has had the copy's start": {restored, 10, 9, Same},
	} {
		got := ParseMarks(marksPrefix+c.marks).Since(commits(c.own), ParseMarks(marksPrefix+restored), commits(c.copied))
		if got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestStoreThatHasRunPastTheStateOfAStart(t *testing.T) {
	const progress = "/0/5/0/0/0/0"
	for name, c := range map[string]struct {
		marks string
		ran   int64
		want  bool
	}{
		"the state of the start":         {"10,90" + progress + "/20", 20, false},
		"a later one":                    {"10,90" + progress + "/20", 21, true},
		"it has seen that start":         {"5,10" + progress + "/7", 21, false},
		"an unfinished start":            {"10,80,90" + progress + "/20", 21, true},
		"a later start on an older disk": {"10,80" + progress + "/30,90" + progress + "/20", 21, false},
		"a rebuild":                      {"10,90" + progress, 21, false},
		"a claim without a common start": {"90" + progress + "/20", 21, false},
	} {
		all := ParseMarks(marksPrefix + c.marks)
		got := all.BeganBehind(ParseMarks(marksPrefix+"10"), Progress{Ran: c.ran})
		if got != c.want || all.String() != marksPrefix+c.marks {
			t.Errorf("%s: got %t for %v", name, got, all)
		}
	}
}

func TestFirstStartAfterARollback(t *testing.T) {
	ran := func(ms int64) Progress { return Progress{Ran: ms} }
	first := withStarts(Marks{}, ran(1), 10)
	snapshot := withStarts(first, ran(15), 20)
	restored := withStarts(withStarts(snapshot, ran(30), 100), ran(110), 200)
	for name, c := range map[string]struct {
		seen Claim
		want time.Time
	}{
		"ran past the snapshot":     {Claim{Marks: snapshot, Reached: ran(40)}, time.UnixMilli(100)},
		"missed an earlier start":   {Claim{Marks: first, Reached: ran(12)}, time.UnixMilli(200)},
		"has seen the last start":   {Claim{Marks: restored}, time.Time{}},
		"has no start of this list": {Claim{Marks: withStarts(Marks{}, ran(1), 5)}, time.Time{}},
		"ran without any of them": {
			Claim{Marks: withStarts(Marks{}, ran(1), 5), Reached: ran(40)}, time.UnixMilli(100),
		},
	} {
		if got := restored.FirstAfterRollback(&c.seen); !got.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestRanRisesAfterAClockHasSteppedBack(t *testing.T) {
	if ahead, behind := RanUntil(5, time.UnixMilli(9)), RanUntil(50, time.UnixMilli(9)); ahead != 9 || behind != 51 {
		t.Errorf("got %d and %d", ahead, behind)
	}
}
