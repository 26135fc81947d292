package transactions

// Transactions after the loss of a disk, a marker or the database.

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// withoutDatabase deletes the database from a disk of n, rebuilds it in place and starts a node.
func withoutDatabase(t *testing.T, n *testenv.Node, disk *mem.FS, bucket *memory.Bucket) *testenv.Node {
	t.Helper()
	must(t, disk.Remove(testenv.DataDir+"/"+gateway.ControlFile))
	deps := gateway.RebuildDeps{FS: disk, Bucket: bucket, InPlace: true, Log: hclog.NewNullLogger()}
	_, err := gateway.Rebuild(t.Context(), n.Config, deps)
	must(t, err)
	n, err = testenv.Open(t, n.Config, disk, bucket)
	must(t, err)
	return n
}

// wantReported checks the report that a rebuild from the bucket would give now.
func wantReported(t *testing.T, n *testenv.Node, want string) {
	t.Helper()
	deps := gateway.RebuildDeps{FS: mem.New(), Bucket: n.Bucket.Clone(), Log: hclog.NewNullLogger()}
	report, err := gateway.Rebuild(t.Context(), n.Config, deps)
	must(t, err)
	var text strings.Builder
	if report.WriteTo(&text); !strings.Contains(text.String(), want) {
		t.Errorf("the report lacks %q:\n%s", want, &text)
	}
}

// The segment with the records is in the bucket, and the one with their markers is lost.
func TestX7RebuildRestoresOutcomes(t *testing.T) {
	n := startLog(t, 1, nil)
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "aborted")
	b.write(0, "committed")
	must(t, n.Admin().Roll(t.Context(), "log", 0))
	a.abort()
	b.commit()
	must(t, n.Admin().Copy(t.Context(), "log", 0, true))
	wantReported(t, n, "transactional producers wrote to the classic partitions log-0: a committed transaction lacks")
	n = n.Rebuild()
	wantVisible(t, n, 0, "committed")
	a.moveTo(n)
	a.want(a.add(0), kerr.InvalidProducerIDMapping)
	a.want(a.init(time.Minute), nil)
	a.write(0, "later")
	a.commit()
	wantVisible(t, n, 0, "committed", "later")
}

// The segment has committed records, an abort whose marker follows the last stable offset, and a
// transaction that is open during two stops.
func TestCleanStopUploadsUpToTheLastStableOffset(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]map[string]string{"delete": nil, "compact": {"cleanup.policy": "compact"}} {
		t.Run(name, func(t *testing.T) {
			n := startLog(t, 1, settings)
			a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
			a.write(0, "committed")
			a.commit()
			a.write(0, "aborted")
			b.write(0, "open")
			a.abort()
			rebuilt := func(stopped *testenv.Node) *testenv.Node {
				disk, bucket := mem.New(), stopped.Bucket.Clone()
				_, err := gateway.Rebuild(t.Context(), stopped.Config, gateway.RebuildDeps{FS: disk, Bucket: bucket})
				must(t, err)
				n, err := testenv.Open(t, stopped.Config, disk, bucket)
				must(t, err)
				return n
			}
			for range 2 {
				n.Shutdown()
				wantVisible(t, rebuilt(n), 0, "committed")
				n = n.Restart()
			}
			b.moveTo(n)
			b.commit()
			wantVisible(t, n, 0, "committed", "open")
			n.Shutdown()
			wantVisible(t, rebuilt(n), 0, "committed", "open")
		})
	}
}

func TestX7RebuildInPlaceAbortsOpenTransactions(t *testing.T) {
	n := startLog(t, 1, nil)
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "open")
	b.write(0, "committed")
	b.commit()
	n.Shutdown()
	n = withoutDatabase(t, n, n.FS, n.Bucket)
	awaitStable(t, n, 0)
	wantVisible(t, n, 0, "committed")
}

// A rebuild finds the output and the offsets of a commit together, and aborts the open transaction.
func TestSEALW6CommitSurvivesTheLossOfEverything(t *testing.T) {
	n := startLog(t, 2, objectFirstSettings())
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	b.write(1, "open")
	a.write(0, "aborted")
	must(t, n.Admin().Roll(t.Context(), "log", 0))
	a.abort()
	must(t, n.Admin().Copy(t.Context(), "log", 0, true))
	for offset := range int64(3) {
		a.write(0, fmt.Sprint("a", offset))
		a.write(1, fmt.Sprint("b", offset))
		a.want(a.stage(offset, -1, ""), nil)
		a.commit()
	}
	wantReported(t, n, "transactions: log-1 has 1 open transaction, which the node will abort")
	for range 2 { // from the commit log, and then from a checkpoint
		n = n.Rebuild()
		a.moveTo(n)
		a.wantOffset(true, 2, nil)
		awaitStable(t, n, 1)
		wantVisible(t, n, 0, "a0", "a1", "a2")
		wantVisible(t, n, 1, "b0", "b1", "b2")
	}
}

// The log loses an abort marker after the next transaction has added the partition, as it can in an
// unclean election. In the original protocol, both transactions have the same producer epoch.
func TestX7LostAbortIsNotCommittedByTheNextTransaction(t *testing.T) {
	n := startLog(t, 2, nil)
	p := newTxnProducer(t, n, "a", false)
	p.write(0, "aborted")
	behind := n.FS.KillCopy()
	p.abort()
	p.write(1, "aborted elsewhere")
	p.abort()
	p.want(p.add(0), nil)
	latest, bucket := n.PowerCut(1)
	for _, suffix := range []string{"", "-wal"} {
		name := testenv.DataDir + "/" + gateway.ControlFile + suffix
		content, err := fsys.ReadFile(latest, name)
		must(t, err, fsys.WriteFileAtomic(behind, name, content, 0o600))
	}
	n, err := testenv.Open(t, n.Config, behind, bucket)
	must(t, err)
	p.moveTo(n)
	p.want(p.produce(0, "first"), nil)
	p.want(p.produce(0, "second"), nil)
	p.commit()
	wantVisible(t, n, 0, "first", "second")
}

// A commit has reached some of its partitions when the power fails and the database is lost.
func TestX8CommitOutlivesTheDatabase(t *testing.T) {
	for name, c := range map[string]struct {
		other       map[string]string // settings of the other topic
		walIsBehind bool
		purge       bool // the first participant is an object-first topic that is purged after its marker
	}{
		"classic":               {},
		"mixed":                 {other: objectFirstSettings()},
		"mixed, before the WAL": {other: objectFirstSettings(), walIsBehind: true},
		"mixed, after a purge":  {other: objectFirstSettings(), purge: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, faults, err := testenv.OpenFaulty(t, txnConfig(), mem.New(), memory.New())
			must(t, err)
			n.CreateTopic("log", 1, nil)
			n.CreateTopic("other", 1, c.other)
			ctx, cancel := n.Context()
			defer cancel()
			open, cl := newTxnProducer(t, n, "open", false), drive.Client(t, n, protocolOf(false), kgo.TransactionalID("a"))
			open.write(0, "open")
			must(t, cl.BeginTransaction())
			if c.purge {
				n.CreateTopic("purged", 1, objectFirstSettings())
				must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "purged"}).FirstErr())
			}
			must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "log", Value: []byte("value")}, &kgo.Record{Topic: "other"}).FirstErr())

			held, topic := make(chan struct{}), n.Broker().Catalog().Topics()[0]
			release := sync.OnceFunc(func() { close(held) })
			defer release()
			faults.Add(fsys.Fault{Kinds: fsys.OpWrite, Name: topic.ID.Hex(), Sticky: true, Hold: held})
			bucket := n.Bucket.Clone()
			go cl.EndTransaction(ctx, kgo.TryCommit)
			await.True(t, "the other topic's marker", func() bool { return len(committedValues(t, n, "other")) == 1 })
			if c.purge {
				_, err = n.Admin().Purge(ctx, "purged", client.Purge{
					Confirm: true, Partitions: []client.History{{HistoryGen: 1}},
					AcceptLoss: true, // this partition's marker may still be missing
				})
				must(t, err)
			}
			disk, latest := n.PowerCut(1)
			want := []string{"value"}
			if release(); c.walIsBehind {
				want, latest = nil, bucket
			}

			n = withoutDatabase(t, n, disk, latest)
			awaitStable(t, n, 0)
			wantVisible(t, n, 0, want...)
			if got := committedValues(t, n, "other"); len(got) != len(want) {
				t.Errorf("the other topic has %q", got)
			}
		})
	}
}
