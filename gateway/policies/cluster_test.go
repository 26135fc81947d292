package policies

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// join starts a catalog with an empty disk on the rig's bucket.
func (r *rig) join(t *testing.T, store *model.Store, node tiers.NodeID) *Catalog {
	t.Helper()
	session, err := store.OpenSession(t.Context(), node)
	if err != nil {
		t.Fatal(err)
	}
	o := r.o
	o.FS, o.Now, o.Cluster = mem.New(), nil, &Cluster{Node: node, Documents: control.DocumentWriter{Store: store, Session: session}}
	c := New(o)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func wantClass(t *testing.T, c *Catalog, p partition.Policy, index int32, want plugins.Class) {
	t.Helper()
	input := pass()
	input.Partition = index
	if _, err := c.Retain(t.Context(), p, input); plugins.ClassOf(err) != want || want == "" && err != nil {
		t.Errorf("node %d, partition %d: got %v, want %q", c.o.Cluster.Node, index, err, want)
	}
}

func TestNodesShareQuarantines(t *testing.T) {
	r, store := newRig(t), model.New(model.Options{})
	nodes := []*Catalog{r.join(t, store, 1), r.join(t, store, 2)}
	bad := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"t"}`}
	for _, c := range nodes {
		wantClass(t, c, bad, 9, plugins.Trap)
	}
	var all sync.WaitGroup
	for i := range maxFailures - 1 {
		all.Go(func() { wantClass(t, nodes[i%2], bad, 0, plugins.Trap) })
	}
	all.Wait()
	wantClass(t, nodes[0], bad, 0, plugins.Quarantine)
	wantClass(t, r.join(t, store, 3), bad, 0, plugins.Quarantine)
	wantClass(t, nodes[1], bad, 1, plugins.Trap)
	nodes[1].Forgive(bad.Module)
	wantClass(t, nodes[0], bad, 0, plugins.Trap)

	nodes[1].o.Cluster.TopicExists = func(string) bool { return false }
	nodes[1].Forgive("")
	if left, err := store.Documents(t.Context(), healthKind); err != nil || len(left) > 0 {
		t.Errorf("the state of a deleted topic remains: %v, %v", left, err)
	}
	r.join(t, store, 1) // fences the first session
	wantClass(t, nodes[0], bad, 0, plugins.Busy)
}

func TestNodesShareAutomaticRollbacks(t *testing.T) {
	r, store := newRig(t), model.New(model.Options{})
	one, two := r.join(t, store, 1), r.join(t, store, 2)
	module := r.push(t, "moody", "1").Digest
	good, bad := partition.Policy{Module: module, Settings: `{"do":"k"}`}, partition.Policy{Module: module, Settings: `{"do":"t"}`}
	for range trialRuns {
		wantClass(t, one, good, 0, "")
	}
	before, err := store.DocumentVersion(t.Context())
	wantClass(t, one, good, 1, "")
	if after, err2 := store.DocumentVersion(t.Context()); errors.Join(err, err2) != nil || after != before {
		t.Errorf("a healthy policy wrote to the store: version %d, then %d", before, after)
	}
	two.RevertBy(func(_ context.Context, _ string, _ partition.Policy, worked func(partition.Policy) bool) (partition.Policy, error) {
		if !worked(good) {
			t.Error("the second node does not know that the previous policy worked")
		}
		return good, nil
	})
	for range maxTrialFailures + 1 { // the first node never completes the rollback
		wantClass(t, one, bad, 0, plugins.Trap)
	}
	wantClass(t, two, bad, 1, plugins.Trap)
	for running := true; running; <-time.After(time.Millisecond) {
		two.mu.Lock()
		running = len(two.rollingBack) > 0
		two.mu.Unlock()
	}
	if got, _ := one.Reverted("orders"); got.From != bad || got.To != good || plugins.ClassOf(got.Err) != plugins.Trap {
		t.Errorf("the first node reports %+v", got)
	}
	if got, ok := one.RevertedCompaction("orders"); ok {
		t.Errorf("compaction rollback: %+v", got)
	}
}

func TestNodesShareTheJournal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, store := newRig(t), model.New(model.Options{})
		one, two := r.join(t, store, 1), r.join(t, store, 2)
		note := func(c *Catalog, topic string, wait time.Duration) {
			j := evaluation(topic, 1)
			j.At = time.Now()
			c.Note(j)
			time.Sleep(wait)
		}
		want := func(c *Catalog, topic string, limit int, want string) {
			t.Helper()
			entries, err := c.Journal(topic, limit)
			var got strings.Builder
			for _, e := range entries {
				got.WriteString(e.Topic)
			}
			if err != nil || got.String() != want {
				t.Errorf("got %q, %v, want %q", &got, err, want)
			}
		}
		note(one, "a", time.Minute)
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrUnavailable})
		note(two, "b", time.Minute)
		note(one, "c", time.Minute)
		want(one, "", 9, "cba")
		want(two, "", 2, "cb")
		want(two, "a", 9, "a")
		for range journalFiles + 2 { // the node stops and loses its disk
			note(one, "d", time.Second)
			_ = one.Close(t.Context())
			one = r.join(t, store, 1)
		}
		want(one, "", 99, strings.Repeat("d", journalFiles)+"b")
	})
}

const healthV1 = `{"policies":[{"kind":"retention","module":"m","settings_sha256":"44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a",` +
	`"trial":{"runs":5,"failures":5,"working":false,"settled":true},"failing":{"3":{"count":5,"last":{"class":"E_TRAP","text":"x"}}}}],` +
	`"rollbacks":{"retention":{"at":"2026-01-01T00:00:00Z","from":{"Module":"m","Settings":"{}"},"to":{"Module":"n","Settings":"{}"},"cause":{"class":"E_TRAP","text":"x"}}}}`

// FuzzHealth checks that any document can be edited, and that version 1 round-trips.
func FuzzHealth(f *testing.F) {
	f.Add(healthV1)
	f.Add(`{"policies":[null]}`)
	f.Fuzz(func(t *testing.T, body string) {
		got, err := editHealth([]byte(body), func(h *topicHealth) { h.of(plugins.Retention, partition.Policy{Module: "m", Settings: "{}"}) })
		if body == healthV1 && string(got) != body || err == nil && len(got) == 0 {
			t.Fatalf("got %s, %v", got, err)
		}
	})
}
