package simulation

// Choosing, running and shrinking stories.

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

var (
	storyLine = flag.String("story", "", "run this story, such as 'single classic: begin trim commit'")
	shrinking = flag.Bool("shrink", true, "shrink a story that fails")
	newSeeds  = flag.Bool("fresh", false, "begin the stories at a random seed")
)

const (
	defaultStories = 50
	storyLength    = 14

	defaultLossStories = 40
)

var (
	storySizes = []string{"single", "cluster"}
	storyKinds = []string{"classic", "object-first", "compacted", "object-first-compacted"}
	lossKinds  = []string{"loss", "loss-object-first"}
)

// plot is a story as data. Every sequence of operations is valid, so any step can be left out.
type plot struct {
	size, kind string
	steps      []string
}

func (p plot) String() string { return p.size + " " + p.kind + ": " + strings.Join(p.steps, " ") }

// isLoss reports whether p is a loss story, which has operations and a ledger of its own.
func (p plot) isLoss() bool { return slices.Contains(lossKinds, p.kind) }

// vocabulary returns the names of the operations that p can have.
func (p plot) vocabulary() (names []string) {
	if !p.isLoss() {
		return operationNames()
	}
	for _, o := range lossOperations {
		names = append(names, o.name)
	}
	return names
}

func parsePlot(t *testing.T, line string) plot {
	t.Helper()
	head, steps, _ := strings.Cut(line, ":")
	size, kind, _ := strings.Cut(head, " ")
	if kinds := slices.Concat(storyKinds, lossKinds); !slices.Contains(storySizes, size) || !slices.Contains(kinds, kind) {
		t.Fatalf("%q must begin with one of %q, one of %q and a colon", line, storySizes, kinds)
	}
	p := plot{size, kind, strings.Fields(steps)}
	for _, step := range p.steps {
		if !slices.Contains(p.vocabulary(), step) {
			t.Fatalf("%q is not one of %q", step, p.vocabulary())
		}
	}
	return p
}

// drawPlot takes its steps from a few operations of each family. With all of them, most stories would have no two
// steps that affect each other.
func drawPlot(seed uint64) plot {
	d := newDice(seed, 0)
	p := plot{size: pick(d, storySizes), kind: pick(d, storyKinds)}
	some := []string{"produce"}
	for _, f := range families {
		usable := slices.DeleteFunc(slices.Clone(f.operations), func(o operation) bool { return o.needs.excludes(p.size) })
		for range f.draws {
			some = append(some, pick(d, usable).name)
		}
	}
	for range storyLength {
		p.steps = append(p.steps, pick(d, some))
	}
	return p
}

// drawLossPlot returns two episodes, each of ordinary steps, faults and a loss. Most stories have replicas and a
// classic topic, which can lose the most.
func drawLossPlot(seed uint64) plot {
	d := newDice(seed, 0)
	p := plot{size: "cluster", kind: lossKinds[0]}
	if d.oneIn(3) {
		p.size = "single"
	}
	if d.oneIn(5) {
		p.kind = lossKinds[1]
	}
	draw := func(family lossFamily, count int64) {
		var lots []string
		for _, o := range lossOperations {
			if o.family == family && (o.only == "" || o.only == p.size) {
				lots = append(lots, slices.Repeat([]string{o.name}, o.weight)...)
			}
		}
		for range count {
			p.steps = append(p.steps, pick(d, lots))
		}
	}
	for range 2 {
		draw(ordinary, 1+d.below(3))
		draw(lasting, d.below(4))
		draw(ordinary, d.below(2))
		draw(disaster, 1)
	}
	if p.kind == lossKinds[0] && d.oneIn(4) {
		draw(switches, 1)
		last := len(p.steps) - 1
		p.steps = slices.Insert(p.steps[:last:last], int(d.below(int64(last))), p.steps[last])
	}
	switch d.below(6) {
	case 0:
		p.steps = slices.Insert(p.steps, int(d.below(int64(len(p.steps)))), "purge")
	case 1:
		p.steps = append(p.steps, "purge-after-backup")
		draw(ordinary, d.below(2))
		draw(lasting, d.below(3))
		p.steps = append(p.steps, "lose-all-but-disks")
	}
	return p
}

// tell runs a story, and returns its violation, if any. The world's seed is fixed, so the line is all the input.
func tell(t *testing.T, p plot) (*story, error) {
	t.Helper()
	if p.isLoss() {
		return runStory(t, p, func(s *story) { (&lossStory{story: s}).tell(p.steps) })
	}
	return tellWith(t, p, func(s *story) { s.take(p.steps...) })
}

// tellWith is like tell, but runs middle instead of the steps.
func tellWith(t *testing.T, p plot, middle func(*story)) (*story, error) {
	t.Helper()
	return runStory(t, p, func(s *story) { s.tell(middle) })
}

func runStory(t *testing.T, p plot, course func(*story)) (s *story, _ error) {
	t.Helper()
	d := map[string]*deployment{"single": singleNode, "cluster": cluster}[p.size]
	build := func(ctx context.Context) *world { return d.newWorld(ctx, 0) }
	_, err := tryWorld(t, p.String(), build, func(w *world) {
		s = newStory(w, p.kind)
		var telling sync.WaitGroup
		telling.Go(func() { course(s) }) // a failed step ends this goroutine
		telling.Wait()
	})
	return s, err
}

// ruleOf names what a story has broken. Outside the ledger, that is a request that failed or never ended.
func ruleOf(err error) string {
	v, ok := errors.AsType[violation](err)
	if !ok {
		return ""
	}
	if b, ok := errors.AsType[breach](v.error); ok {
		return b.rule
	}
	return "failed request"
}

// shrinkPlot returns a plot that still fails, and from which no single step can be removed.
func shrinkPlot(p plot, fails func(plot) bool) plot {
	adopt := func(simpler plot) {
		if simpler.String() != p.String() && fails(simpler) {
			p = simpler
		}
	}
	adopt(plot{storySizes[0], p.kind, p.steps})
	if p.isLoss() {
		adopt(plot{p.size, lossKinds[0], p.steps})
	} else {
		adopt(plot{p.size, storyKinds[0], p.steps})
	}
	for n := max(1, len(p.steps)/3); ; n = max(1, n/2) {
		before := len(p.steps)
		for i := before - n; i >= 0; i -= n {
			adopt(plot{p.size, p.kind, slices.Delete(slices.Clone(p.steps), i, i+n)})
		}
		if n == 1 && len(p.steps) == before {
			return p
		}
	}
}

// checkPlot runs a story, and reports its failure as a command.
func checkPlot(t *testing.T, p plot, shrink bool) *story {
	t.Helper()
	t.Log(p)
	s, err := tell(t, p)
	if err == nil {
		return s
	}
	log, advice := s.log, "To shrink it, run"
	if shrink {
		advice = "To repeat the shrunk story, run"
		p = shrinkPlot(p, func(simpler plot) bool {
			again, failure := tell(t, simpler)
			if ruleOf(failure) != ruleOf(err) {
				return false
			}
			log, err = again.log, failure
			return true
		})
	}
	command := fmt.Sprintf("go test ./testenv/simulation -run '^TestStories$' -story '%s'", p)
	reportViolation(t, err, log, advice+":\n"+command)
	return s
}

func TestStories(t *testing.T) {
	if *storyLine != "" {
		if s := checkPlot(t, parsePlot(t, *storyLine), *shrinking); len(s.skipped) > 0 && !t.Failed() {
			t.Logf("these steps did not apply: %q", s.skipped)
		}
		return
	}
	tellSeeds(t, drawPlot, defaultStories)
}

func TestLossStories(t *testing.T) { tellSeeds(t, drawLossPlot, defaultLossStories) }

// selectSeeds returns the first seeds, unless the flags or the environment select others.
func selectSeeds(t *testing.T, usually uint64) (first, count uint64) {
	t.Helper()
	first, count = 1, usually
	switch text := os.Getenv("STRANDLINE_STORIES"); {
	case *newSeeds:
		first, count = 1+rand.Uint64N(1e15), *seedCount
	case *firstSeed != 0 || *seedCount > 1:
		first, count = max(*firstSeed, 1), *seedCount
	case text != "":
		var err error
		if count, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("STRANDLINE_STORIES must be a number of seeds: %v", err)
		}
	case testing.Short():
		count = 3
	}
	return first, count
}

func tellSeeds(t *testing.T, draw func(seed uint64) plot, usually uint64) {
	t.Helper()
	first, count := selectSeeds(t, usually)
	seen := pairs{}
	for seed := first; seed < first+count; seed++ {
		shrink := *shrinking && !t.Failed() // one bug often fails many seeds
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) { seen.add(checkPlot(t, draw(seed), shrink).done) })
	}
	if count > usually {
		t.Log(seen.report(draw(first).vocabulary()))
	}
}

// pairs has the operations that have run in one story, the first at any time before the second.
type pairs map[[2]string]bool

func (p pairs) add(done []string) {
	for i, first := range done {
		for _, second := range done[i+1:] {
			p[[2]string{first, second}] = true
		}
	}
}

func (p pairs) report(names []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d ordered pairs of operations occurred", len(p), len(names)*len(names))
	for _, first := range names {
		missing := slices.DeleteFunc(slices.Clone(names), func(second string) bool { return p[[2]string{first, second}] })
		if len(missing) > 0 {
			fmt.Fprintf(&b, "\nnever after %s: %s", first, strings.Join(missing, " "))
		}
	}
	return b.String()
}

func TestStoryShrinksToTheStepsThatItsFailureNeeds(t *testing.T) {
	long := parsePlot(t, "cluster compacted: trim produce begin wait upload crash trim commit undo")
	got := shrinkPlot(long, func(p plot) bool {
		seen := pairs{}
		seen.add(p.steps)
		return p.kind == "compacted" && seen[[2]string{"begin", "trim"}]
	})
	if want := "single compacted: begin trim"; got.String() != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Each of these stories shows a bug that the product once had, or has an order of steps that few seeds draw.
func TestStoryRegressions(t *testing.T) {
	for _, c := range []struct{ name, line string }{
		{"trim past an open transaction", "single classic: begin trim"},
		{"purge with an open transaction", "cluster object-first: begin purge"},
		{"rebuild with an open transaction", "single classic: begin produce rebuild-in-place"},
		{"commit after a deletion", "single classic: begin produce delete"},
		{"abort after a deletion", "single classic: begin produce delete wait abort"},
		{"object-first commit after a deletion", "single object-first: begin produce delete"},
		{"object-first abort after a deletion", "single object-first: begin produce delete wait abort"},
		{"forced purge", "single classic: begin abort begin commit begin force-purge abort"},
		{"object-first forced purge", "single object-first: begin abort begin commit begin force-purge abort"},
		{"old backup that begins with an empty segment", "cluster object-first-compacted: erase begin force-abort " +
			"bucket-down begin force-abort delete consume force-trim erase bucket-down consume import-old produce"},
		{"sweep beside the trash", "single classic: delete wait sweep"},
		{"group that a trim had passed", "single classic: trim consume delete"},
		{"deletion with a staged offset", "single classic: process delete"},
		{"purge with a staged offset", "single classic: process purge"},
		{"erasure from a deleted topic", "single classic: delete erase"},
		{"counts of an erasure across the log start", "single classic: trim erase"},
		{"erasure from a partly trimmed segment", "single classic: trim erase rebuild"},
		{"two erasures at once", "single classic: delete erase erase"},
		{"trim during an erasure", "single classic: erase-by-field power-failure switch force-trim force-purge"},
		{"purge while an erasure reads the trash", "single classic: trim-all trim-all erase-by-field force-purge"},
		{"failover during an erasure", "cluster compacted: produce force-trim trim restart-bucket-down compact trim " +
			"force-trim produce trim erase-by-field begin force-trim produce crash"},
		{"loss of a discarded segment", "cluster classic: unclean-twice import repair-all"},
		{"restore beside a discarded segment", "cluster classic: unclean-twice delete"},
		{"uploads before an unclean election", "cluster classic: unclean upload replace-node"},
		{"deletion during a switch", "cluster classic: switch delete"},
		{"start with all segments in the trash", "single classic: trim-all crash"},
		{"expiry on a quiet follower", "cluster classic: trim-all wait"},
		{"new version of a module", "single classic: module module"},
		{"preview of a purge on a new leader", "cluster object-first-compacted: reassign promote promote " +
			"shorten promote purge undo undo shorten promote reassign purge"},
		{"rebuild after two unclean elections", "cluster loss: fail-over fail-over-uploaded lose-all-but-bucket"},
		{"rebuild in place after an election without records", "cluster loss: fail-over lose-database"},
		{"that election without one replica", "cluster loss: abandon-leader fail-over lose-database"},
		{"that election with the old database", "cluster loss: add-topic abandon-leader fail-over upload roll-back-disk"},
		{"gap that awaits a node", "cluster loss: evict save abandon-leader stop-followers evict roll-back-bucket"},
		{"gap in the bucket", "single loss: lose-upload"},
		{"gap in a cluster's bucket", "cluster loss: backup lose-upload lose-disks"},
		{"lost WAL objects beside running followers", "cluster loss-object-first: add-partition roll-back-bucket"},
		{"lost bucket after a move", "cluster loss: backup add-topic reassign produce lose-bucket"},
		{"lost bucket with a WAL", "single loss-object-first: backup add-topic add-partition lose-bucket"},
		{"older bucket with released records", "cluster loss-object-first: save evict roll-back-bucket"},
		{"election of a log that the bucket has passed", "cluster loss: fail-over fail-over-uploaded fail-over-uploaded"},
		{"empty disks after two unclean elections", "cluster loss: fail-over fail-over-uploaded lose-disks"},
		{"empty disks after a third one", "cluster loss: fail-over fail-over-uploaded fail-over lose-disks"},
		{"retention of an older bucket", "single loss: rebuild-on-old-bucket"},
		{"retention of a cluster's older bucket", "cluster loss: rebuild-on-old-bucket"},
		{"take-over of an emptied bucket", "single loss: evict empty-bucket"},
		{"an emptied bucket, and a backup's WAL", "single loss-object-first: backup evict empty-bucket"},
		{"an older bucket, and a backup's WAL", "cluster loss-object-first: save commit backup evict roll-back-bucket"},
		{"unclean election among logs of different lengths", "cluster loss: stop-followers lose-disk"},
		{"election beside a gap", "cluster loss: save evict backup abandon-leader rebuild-on-old-bucket"},
		{"lost segment with a discarded end", "cluster loss: roll-back-database save fail-over " +
			"fail-over-uploaded roll-back-bucket"},
		{"older bucket with a shorter upload", "cluster loss: produce upload save reassign fail-over-uploaded " +
			"abandon-leader evict roll-back-bucket"},
		{"backup with a shorter upload", "cluster loss: produce save upload backup reassign fail-over-uploaded " +
			"abandon-leader evict roll-back-bucket"},
		{"bucket lost after a backup from phase 1", "cluster loss: switch-copied evict stop-follower lose-bucket"},
		{"leader gone for good in phase 1", "cluster loss: switch-copied abandon-leader promote"},
		{"last in-sync node gone for good", "cluster loss: stop-followers abandon-leader"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if s := checkPlot(t, parsePlot(t, c.line), false); len(s.skipped) > 0 {
				t.Errorf("these steps did not apply: %q", s.skipped)
			}
		})
	}
}
