package restore

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the bad copies")
	seeds     = flag.Uint64("seeds", 2, "how many seeds to run")
)

// history is a busy bucket, as it was every five minutes.
type history struct {
	*site
	random *rand.Rand
	states []*memory.Bucket
}

// newHistory runs a node whose settings keep every named record, except in "trimmed" and "deleted".
func newHistory(t *testing.T, seed uint64) *history {
	t.Helper()
	const steps, week = 12, "604800000"
	defaults := settings{"retention.ms": "-1"}
	h := &history{site: start(t, defaults), random: rand.New(rand.NewPCG(seed, 0))}
	var topics []string
	create := func(name string, set settings) {
		h.CreateTopic(name, 1, set)
		topics = append(topics, name)
	}
	alter := func(topic, name, value string) {
		must(t, h.Admin().AlterConfigs(t.Context(), topic, map[string]*string{name: &value}))
	}
	create("deleted", nil)
	create("trimmed", nil)
	create("inherited", nil)
	create("unlimited", settings{"retention.ms": "-1"})
	create("held", settings{"retention.ms": week, "strandline.legal.hold": "true"})
	create("extended", settings{"retention.ms": week})
	create("compacted", settings{"cleanup.policy": "compact"})
	create("object-first", settings{"diskless.enable": "true"})
	create("switched", nil)
	events := []func(){
		func() { create("late", settings{"retention.ms": "-1"}) },
		func() { create("late-object-first", settings{"diskless.enable": "true"}) },
		func() { alter("extended", "retention.ms", "-1") },
		func() { alter("switched", "diskless.enable", "true"); h.settle() },
		func() { h.Shutdown(); h.open(defaults, h.FS, h.Bucket) },
		func() { h.remove("deleted"); topics = topics[1:] },
	}
	for _, event := range h.random.Perm(steps) {
		h.snapshot()
		if event < len(events) {
			events[event]()
		}
		for _, topic := range topics {
			h.write(topic)
			if h.random.IntN(3) > 0 {
				h.upload(topic)
			}
		}
		_, err := h.Admin().Compact(t.Context(), "compacted", 0)
		must(t, err)
		trimmed, err := h.Broker().Owner("trimmed", 0)
		must(t, err)
		_, err = trimmed.DeleteRecords(t.Context(), tiers.Offset(h.written["trimmed"]/2))
		must(t, err)
		h.states = append(h.states, h.Bucket.Clone())
		h.ahead.Add(int64(5 * time.Minute))
	}
	h.Shutdown()
	return h
}

// slow lists the bucket once, and copies the keys in order while it changes.
func (h *history) slow(to *memory.Bucket) {
	later := h.states[h.random.IntN(len(h.states)/2):]
	keys := later[0].Keys("")
	if h.random.IntN(2) == 0 {
		slices.Reverse(keys)
	}
	for i, key := range keys {
		transfer(h.t, to, later[i*len(later)/len(keys)], key)
	}
}

// unordered copies each key at a moment of its own.
func (h *history) unordered(to *memory.Bucket) {
	later := h.states[h.random.IntN(len(h.states)-1):]
	var keys []string
	for _, state := range later {
		keys = append(keys, state.Keys("")...)
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		transfer(h.t, to, later[h.random.IntN(len(later))], key)
	}
}

func (h *history) withoutDeletions(to *memory.Bucket) {
	for _, state := range h.states {
		transfer(h.t, to, state, state.Keys("")...)
	}
}

func (h *history) lagging(prefix string) func(*memory.Bucket) {
	return func(to *memory.Bucket) {
		old, last := h.states[h.random.IntN(len(h.states)-1)], h.states[len(h.states)-1]
		transfer(h.t, to, last, last.Keys("")...)
		must(h.t, to.Delete(h.t.Context(), to.Keys(prefix)...))
		transfer(h.t, to, old, old.Keys(prefix)...)
	}
}

// afterDrill rebuilds a replica, which then continues to receive the original's writes.
func (h *history) afterDrill(to *memory.Bucket) {
	later := h.states[h.random.IntN(len(h.states)-1):]
	transfer(h.t, to, later[0], later[0].Keys("")...)
	if h.random.IntN(2) == 0 {
		_, err := gateway.Rebuild(h.t.Context(), config(nil), gateway.RebuildDeps{FS: mem.New(), Bucket: elsewhere{to}})
		must(h.t, err)
	} else {
		drill, _ := h.restore(to, nil, gateway.RebuildDeps{Bucket: elsewhere{to}})
		drill.Shutdown()
	}
	overwrite := h.random.IntN(2) == 0 // as a tool that compares the two buckets does
	for i, state := range later[1:] {
		for _, key := range state.Keys("") {
			was, _ := later[i].Bytes(key)
			if is, _ := state.Bytes(key); overwrite || !bytes.Equal(was, is) {
				transfer(h.t, to, state, key)
			}
		}
	}
}

func TestBadCopiesLoseNothingMoreAndReportTheRest(t *testing.T) {
	count := *seeds
	if os.Getenv("STRANDLINE_SOAK") != "" {
		count = max(count, 200)
	}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			for _, c := range []struct {
				name string
				make func(*memory.Bucket)
			}{
				{"slow", h.slow},
				{"unordered", h.unordered},
				{"without deletions", h.withoutDeletions},
				{"metadata lags", h.lagging("cluster/")},
				{"segments lag", h.lagging("topics/")},
				{"commit log lags", h.lagging("wal/index/")},
				{"after a drill", h.afterDrill},
			} {
				t.Run(c.name, func(t *testing.T) {
					h.t = t
					b := memory.New()
					c.make(b)
					h.check(b, seed%2 == 0)
				})
			}
		})
	}
}

// check restores a copy without any configuration, and lets a month pass.
func (h *history) check(b *memory.Bucket, sameAddress bool) {
	held, d := recordsIn(b), gateway.RebuildDeps{Bucket: elsewhere{b}, DryRun: true, FS: mem.New()}
	if len(held) == 0 {
		h.t.Fatal("the copy holds no record")
	}
	if sameAddress {
		d.Bucket = b
	}
	report, err := gateway.Rebuild(h.t.Context(), config(nil), d)
	must(h.t, err)
	d.DryRun, d.AcceptLoss = false, !report.Whole() // the more destructive choice
	restored, report := h.restore(b, nil, d)
	restored.age(nil)
	left := recordsIn(b)
	for r := range held {
		switch {
		case r.topic == "trimmed" || r.topic == "deleted":
		case r.topic == "extended" && sameAddress && !suspended(report, r.topic):
			// Nothing distinguishes this bucket from the original just before the setting changed.
		case !left[r]:
			h.t.Errorf("%v was deleted", r)
		case !explains(report, r) && !restored.serves(r):
			h.t.Errorf("%v is neither served nor reported", r)
		}
	}
	if h.t.Failed() {
		h.t.Log(text(report))
	}
}

func suspended(report rebuild.Report, topic string) bool {
	return slices.ContainsFunc(report.Suspended, func(s rebuild.Suspension) bool { return s.Topic == topic })
}

// explains reports whether the report accounts for a record that is not served.
func explains(report rebuild.Report, r record) bool {
	doubts := func(kind rebuild.DoubtKind) bool {
		return slices.ContainsFunc(report.Doubts, func(d rebuild.Doubt) bool { return d.Kind == kind })
	}
	if (strings.HasSuffix(r.topic, "object-first") || r.topic == "switched") &&
		(report.CommitLogIncomplete || doubts(rebuild.IgnoredWrites) || report.UncommittedObjects > 0) {
		return !strings.Contains(text(report), "nothing is missing")
	}
	i := slices.IndexFunc(report.Partitions, func(p rebuild.PartitionReport) bool { return p.Topic == r.topic })
	if i < 0 {
		return doubts(rebuild.OutdatedMetadata)
	}
	p := report.Partitions[i]
	return slices.ContainsFunc(p.Gaps, func(g rebuild.Gap) bool { return g.Start <= r.offset && r.offset < g.End }) ||
		slices.ContainsFunc(p.Problems, func(q rebuild.Problem) bool { return q.Loss && q.Base <= r.offset })
}
