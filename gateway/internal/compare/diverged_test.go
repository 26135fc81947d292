package compare

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestStoreDivergesFromWritesThatItsStartLacked(t *testing.T) {
	began := Progress{Snapshots: 5, Commits: 7, Revision: 9, Uploads: Uploads{4, 100, 50}}
	own := claim("1a")
	own.Marks = withStarts(withStarts(Marks{}, Progress{}, 1), began, 2)
	for name, c := range map[string]struct {
		marks []int64
		now   Progress
		want  Order
	}{
		"the state of the start":                 {[]int64{1}, began, Same},
		"its own later writes":                   {[]int64{1, 2}, Progress{9, 9, 10, Uploads{4, 200, 50}, 0}, Same},
		"a later snapshot":                       {[]int64{1}, Progress{6, 7, 9, Uploads{}, 0}, Diverged},
		"a later commit":                         {[]int64{1}, Progress{5, 8, 9, Uploads{}, 0}, Diverged},
		"a later change":                         {[]int64{1}, Progress{5, 7, 10, Uploads{}, 0}, Diverged},
		"a later upload":                         {[]int64{1}, Progress{5, 7, 9, Uploads{4, 101, 50}, 0}, Diverged},
		"a later upload, with a failed snapshot": {[]int64{1}, Progress{4, 7, 9, Uploads{4, 101, 50}, 0}, Diverged},
		"a newer segment":                        {[]int64{1}, Progress{5, 7, 9, Uploads{4, 90, 51}, 0}, Diverged},
		"the uploads of earlier leaders":         {[]int64{1}, Progress{4, 7, 9, Uploads{3, 101, 50}, 0}, Same},
		"a topic that was deleted":               {[]int64{1}, Progress{5, 7, 8, Uploads{4, 101, 50}, 0}, Same},
		"a history that has gone on":             {[]int64{1, 3}, Progress{5, 8, 9, Uploads{}, 0}, Diverged},
		"a copy from before any mark":            {nil, Progress{5, 8, 9, Uploads{}, 0}, Diverged},
	} {
		live := claim("1a")
		live.Marks = withStarts(Marks{}, Progress{}, c.marks...)
		if got := own.Against(live, c.now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		live.Reached = c.now
		rebuilt := ParseClaim(live.String() + " " + claim("2b").String())
		rebuilt.Marks = withStarts(rebuilt.Marks, c.now, 9)
		if got := own.Against(rebuilt, Progress{99, 99, 99, Uploads{99, 999, 50}, 0}); got != c.want {
			t.Errorf("%s, after a rebuild: got %v", name, got)
		}
	}
}

func TestStoreWithoutCommonEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		own, bucket string
		want        Order
	}{
		"a new directory":               {"", "", Same},
		"a lost claim":                  {"1a starts:1", "", Unknown},
		"a claim that began again":      {"1a 2b starts:*,1", "1z starts:2", Unknown},
		"one that has kept the marks":   {"1a 2b starts:1", "1z starts:1,2", Same},
		"its own claim began again":     {"1z starts:2", "1a 2b starts:1", Forgotten},
		"a database without marks":      {"1a", "1a starts:1", Same},
		"the same, with another holder": {"1a", "1z starts:1", Unknown},
		"dropped marks":                 {"1a starts:*,5", "1a starts:1", Forgotten},
		"dropped marks and holders":     {"4e starts:*,5", "1a starts:1", Forgotten},
		"the bucket has dropped both":   {"1a starts:1", "4e starts:*,5", Forgotten},
		"the bucket has dropped them":   {"1a starts:1/0/1/0/0/0/0", "1a starts:*,5", Forgotten},
	} {
		if got := claim(c.own).Against(claim(c.bucket), commits(9)); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestMarksWithWhichADatabaseContinuesABucket(t *testing.T) {
	for name, c := range map[string]struct{ own, bucket, want string }{
		"an older copy":               {"1a 2b starts:1,2", "1a starts:1", "starts:1,2"},
		"a start that it has missed":  {"1a starts:1", "1a 2b starts:1,2", "starts:1,2"},
		"a rebuild without it":        {"1a 2b starts:1,2", "1a rebuilt:0 2c starts:1,3", "starts:1,3"},
		"one after a lost claim":      {"1a 2b starts:1,2", "1z starts:3", "starts:3"},
		"a copy from before its own":  {"1z starts:3", "1a 2b starts:1,2", "starts:3"},
		"a new directory":             {"", "1a starts:1", "starts:1"},
		"a lost claim":                {"1a 2b starts:*,2", "", "starts:*,2"},
		"one that had a later holder": {"1a starts:1", "", ""},
	} {
		if got := claim(c.own).MarksFor(claim(c.bucket), 2); got.String() != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// machine has one commit for each start and each write.
type machine struct {
	Claim
	commits int64
}

// run starts the machine up to 300 times, in a random mix of crash loops and pauses. clock is the time of the last.
func (m machine) run(r *rand.Rand, clock *int64, holders bool) machine {
	for range r.IntN(4) {
		pause := []int64{2000, 2 * apart}[r.IntN(2)]
		for range r.IntN(keptMarks) {
			*clock += pause
			m = m.start(*clock, holders)
		}
	}
	return m
}

// start takes a new claim if holders is set, as a single node does.
func (m machine) start(at int64, holders bool) machine {
	if holders {
		all := m.holders()
		m.Earlier, m.Holder = all[max(0, len(all)-KeptEntries):], NewHolder(m.Generation+1, strconv.FormatInt(at, 10))
	}
	m.Marks = withStarts(m.Marks, commits(m.commits), at)
	m.commits++
	return m
}

func TestNoSequenceOfStartsHidesARestore(t *testing.T) {
	seen := map[Order]bool{}
	for seed := range uint64(300) {
		r, clock, holders := rand.New(rand.NewPCG(seed, 0)), int64(0), seed%2 == 0
		saved := machine{Claim: *claim("1a"), commits: 1}.start(0, holders).run(r, &clock, holders)
		forked := clock
		other := saved.run(r, &clock, holders)
		other.commits++
		if r.IntN(2) == 0 { // the original keeps running beside the restored machine
			clock = forked
		}
		clock++
		restored := saved.start(clock, holders).run(r, &clock, holders)

		got := restored.Against(&other.Claim, commits(other.commits))
		seen[got] = true
		if !got.KeepsApart() {
			t.Errorf("seed %d: the other history is %v", seed, got)
		}
		if got := restored.Marks.Since(Progress{}, other.Marks, commits(other.commits)); got == Same {
			t.Errorf("seed %d: the other history's backup is continued", seed)
		}
		other.Reached = commits(other.commits)
		if got := other.Against(&restored.Claim, commits(restored.commits)); !got.KeepsApart() {
			t.Errorf("seed %d: the restored history is %v", seed, got)
		}
		saved.Reached = commits(saved.commits)
		for _, pair := range [][2]machine{{restored, saved}, {saved, restored}} {
			if got := pair[0].Against(&pair[1].Claim, commits(pair[1].commits)); got == Diverged {
				t.Errorf("seed %d: its own history has diverged", seed)
			}
		}
	}
	if !seen[Diverged] || !seen[Forgotten] {
		t.Errorf("the results were only %v", seen)
	}
}
