package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// directory is a data directory, and what its node has acknowledged.
type directory struct {
	name    string
	disk    *mem.FS
	records []string // keys by offset; empty: below the log start
	gen     int32
}

// turns are data directories of one cluster that use its bucket one after the other.
type turns struct {
	t       *testing.T
	random  *rand.Rand
	config  Config
	bucket  *memory.Bucket
	all     []*directory
	last    *directory // the last one to use the bucket
	copied  int        // how many of its records are in the bucket for certain
	clients int
	ids     map[int64]string           // the owner of each producer ID
	epochs  map[tiers.LeaderEpoch]bool // that were served
	story   []string
}

// TestDirectoriesInTurn: after any sequence of kills, clones, take-overs, rebuilds and restores,
// the surviving directory has the records that its predecessor acknowledged, at the same offsets.
// No producer ID or leader epoch is reused. A rejected start names a remedy, and that remedy works.
func TestDirectoriesInTurn(t *testing.T) {
	seeds := uint64(8)
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds = 300
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := testConfig(t)
			c.DataDir = "/data"
			first := &directory{name: "a", disk: mem.New(), gen: 1}
			w := &turns{
				t: t, random: rand.New(rand.NewPCG(seed, 0)), config: c, bucket: memory.New(), all: []*directory{first}, last: first, //nolint:gosec // not for secrets
				ids: map[int64]string{}, epochs: map[tiers.LeaderEpoch]bool{},
			}
			w.start(first, false)
			for range 25 {
				w.turn()
			}
		})
	}
}

func (w *turns) note(format string, a ...any) { w.story = append(w.story, fmt.Sprintf(format, a...)) }

func (w *turns) fail(format string, a ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%s", fmt.Sprintf(format, a...), strings.Join(w.story, "\n"))
}

func (w *turns) turn() {
	d := w.last
	if w.random.IntN(2) == 0 {
		d = w.all[w.random.IntN(len(w.all))]
	}
	switch w.random.IntN(12) {
	case 0, 1, 2, 3:
		w.start(d, false)
	case 4:
		w.start(d, true)
	case 5, 6:
		w.rebuild(d, true)
	case 7:
		fresh := &directory{name: fmt.Sprint("rebuilt ", len(w.all)), disk: mem.New(), gen: 1}
		w.all = append(w.all, fresh)
		w.rebuild(fresh, false)
	case 8:
		w.clone(d)
	default:
		w.harm(w.last, w.all[w.random.IntN(len(w.all))])
	}
}

func (w *turns) clone(d *directory) {
	c := *d
	c.name, c.disk, c.records = fmt.Sprintf("%s, clone %d", d.name, len(w.all)), d.disk.KillCopy(), slices.Clone(d.records)
	w.all = append(w.all, &c)
	w.note("%s is made", c.name)
}

// harm removes the control database, or gives d that of other.
func (w *turns) harm(d, other *directory) {
	if other == d {
		other = &directory{name: "none", disk: mem.New()}
	}
	files := controlPlane
	if w.random.IntN(3) == 0 && other.name != "none" { // without its log
		files = files[:1]
	}
	w.note("%s gets %v of %s", d.name, files, other.name)
	putBack(w.t, d.disk, other.disk, files...)
	w.start(d, false)
}

// start serves d for a while, or applies the remedy in its startup error.
func (w *turns) start(d *directory, takeOver bool) {
	n, err := Start(w.t.Context(), w.config, Deps{FS: d.disk, Bucket: w.bucket, TakeOver: takeOver})
	w.note("%s starts, take over %v: %v", d.name, takeOver, err)
	switch {
	case err == nil:
		w.serve(n, d, takeOver)
	case d != w.last && !takeOver: // it is out of date
	case strings.Contains(err.Error(), "the data directory is empty"):
		w.rebuild(d, false)
	case strings.Contains(err.Error(), "--in-place"), strings.Contains(err.Error(), "keep the local records"),
		strings.Contains(err.Error(), "keeps the local records"), strings.Contains(err.Error(), "each lack"):
		w.rebuild(d, true)
	default:
		w.fail("there is no way out")
	}
}

func (w *turns) serve(n *Node, d *directory, takeOver bool) {
	if d != w.last && !takeOver && (len(d.records) > len(w.last.records) || !slices.Equal(d.records, w.last.records[:len(d.records)])) {
		w.fail("%s has gone on since", w.last.name)
	}
	if got := w.read(n); !slices.Equal(got, d.records) {
		w.fail("it has %q, not %q", got, d.records)
	}
	if d != w.last || takeOver {
		w.last, w.copied = d, 0
	}
	for range w.random.IntN(4) {
		switch k := w.random.IntN(8); {
		case k < 4 || len(d.records) == 0:
			w.produce(n, d)
		case k < 7:
			copyOrders(w.t, n)
			w.copied = len(d.records)
			w.note("all is copied")
		default:
			purgeOrders(w.t, n, d.gen)
			d.gen, d.records, w.copied = d.gen+1, nil, 0
			w.all = []*directory{d} // the others may need what is gone from the bucket
			w.note("it is purged")
			w.read(n)
		}
	}
	if w.random.IntN(4) == 0 { // of a node that goes on
		w.clone(d)
		w.produce(n, d)
	}
	if w.random.IntN(2) == 0 {
		left, then := killed(d.disk, w.bucket)
		defer func() { d.disk, w.bucket = left, then }()
		w.note("it is killed")
	}
	stopNode(w.t, n)
}

// rebuild brings d up to date and checks its records.
func (w *turns) rebuild(d *directory, inPlace bool) {
	_, err := Rebuild(w.t.Context(), w.config, RebuildDeps{FS: d.disk, Bucket: w.bucket, InPlace: inPlace})
	w.note("%s is rebuilt, in place %v: %v", d.name, inPlace, err)
	if err != nil && inPlace && d != w.last {
		return // it is out of date
	}
	if err != nil {
		w.fail("it cannot be")
	}
	n, err := Start(w.t.Context(), w.config, Deps{FS: d.disk, Bucket: w.bucket})
	if err != nil {
		w.fail("start: %v", err)
	}
	defer stopNode(w.t, n)
	must := w.last.records[:w.copied]
	if inPlace && d == w.last {
		must = d.records
	}
	got := w.read(n)
	if len(got) < len(must) || !slices.Equal(got[:len(must)], must) {
		w.fail("it has %q, and should have %q", got, must)
	}
	if t, ok := n.Broker().Catalog().Topic("orders"); ok {
		d.gen = int32(t.Partitions[0].Gen)
	}
	if d.gen != w.last.gen {
		w.fail("it is at history %d, and should be at %d", d.gen, w.last.gen)
	}
	w.last, d.records = d, got
}

func (w *turns) produce(n *Node, d *directory) {
	cl := kafkaClient(w.t, n, kgo.AllowAutoTopicCreation())
	defer cl.Close()
	w.clients++
	for i := range 1 + w.random.IntN(4) {
		r := &kgo.Record{Topic: "orders", Key: fmt.Appendf(nil, "%d/%d", w.clients, i)}
		if err := cl.ProduceSync(w.t.Context(), r).FirstErr(); err != nil || int(r.Offset) != len(d.records) {
			w.fail("%s is at %d, not at %d: %v", r.Key, r.Offset, len(d.records), err)
		}
		d.records = append(d.records, string(r.Key))
	}
	w.note("client %d writes, up to %d", w.clients, len(d.records))
}

// read returns what n has. It must be in a leader epoch of its own, and each producer id
// one client's.
func (w *turns) read(n *Node) []string {
	if _, ok := n.Broker().Catalog().Topic("orders"); !ok {
		return nil
	}
	o, err := n.Broker().Owner("orders", 0)
	if err != nil {
		w.fail("the partition: %v", err)
	}
	v := o.View()
	if w.epochs[v.Epoch] {
		w.fail("leader epoch %d comes a second time", v.Epoch)
	}
	w.epochs[v.Epoch] = true
	got := make([]string, v.LogStart)
	cl := kafkaClient(w.t, n, kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	defer cancel()
	for len(got) < int(v.LogEnd) {
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			w.fail("after %d of %d records: %v", len(got), v.LogEnd, err)
		}
		fs.EachRecord(func(r *kgo.Record) {
			client, _, _ := strings.Cut(string(r.Key), "/")
			if was, given := w.ids[r.ProducerID]; given && was != client || int(r.Offset) != len(got) {
				w.fail("%s at %d, after %d records, has the producer id %d of client %s", r.Key, r.Offset, len(got), r.ProducerID, was)
			}
			w.ids[r.ProducerID] = client
			got = append(got, string(r.Key))
		})
	}
	return got
}
