package transactions

// Transactions with tiering, repair, compaction, erasing and retention.

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// abortAcrossSegments writes three segments, of which the last holds an abort marker for the first.
func abortAcrossSegments(t *testing.T, n *testenv.Node) (rows []tiers.RemoteSegment) {
	t.Helper()
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", false)
	a.write(0, "aborted")
	for _, value := range []string{"b1", "b2"} {
		b.write(0, value)
		b.commit()
		must(t, n.Admin().Roll(t.Context(), "log", 0))
	}
	a.abort()
	a.write(0, "a2")
	a.commit()
	uploadLog(t, n)
	must(t, n.Broker().Snapshot(t.Context()))
	st, _, err := control.ReadJournal(t.Context(), n.Bucket)
	must(t, err)
	return st.Segments
}

func TestAbortedRecordsStayHiddenInTheBucket(t *testing.T) {
	t.Run("KAFKA-17801", func(t *testing.T) {
		n := startLog(t, 1, nil)
		abortAcrossSegments(t, n)
		wantVisible(t, n.Rebuild(), 0, "b1", "b2", "a2")
	})
	t.Run("metadata is regenerated", func(t *testing.T) {
		n := startLog(t, 1, nil)
		for _, row := range abortAcrossSegments(t, n) {
			must(t, n.Bucket.Delete(t.Context(), remote.MetaKey(row)))
		}
		wantVisible(t, n.Rebuild(), 0, "b1", "b2", "a2")
	})
	t.Run("the marker is corrupt", func(t *testing.T) {
		n := startLog(t, 1, nil)
		last := abortAcrossSegments(t, n)[2]
		n = n.Rebuild()
		records := make([]byte, last.Size)
		n.Bucket.ReadAt(t.Context(), remote.SegmentKey(last), records, 0)
		records[batch.HeaderSize+3] ^= 0xff
		_, err := n.Bucket.Put(t.Context(), remote.SegmentKey(last), remote.BytesBody(records), remote.PutOptions{})
		must(t, err)
		_, err = n.Admin().Verify(t.Context(), "log", 0, client.Verify{Deep: true})
		must(t, err, n.Admin().Reopen(t.Context(), "log", 0, true))
		wantVisible(t, n, 0, "b1", "b2", "a2")
	})
	t.Run("the segment of the marker is lost", func(t *testing.T) {
		n := startLog(t, 1, nil)
		last := abortAcrossSegments(t, n)[2]
		p := newTxnProducer(t, n, "a", false)
		p.write(0, "a3")
		p.commit()
		uploadLog(t, n)
		n = n.Rebuild()
		must(t, n.Bucket.Delete(t.Context(), remote.SegmentKey(last)), n.Bucket.Delete(t.Context(), remote.MetaKey(last)))
		n = n.Restart()
		_, err := n.Admin().Verify(t.Context(), "log", 0, client.Verify{Deep: true})
		must(t, err, n.Admin().Reopen(t.Context(), "log", 0, true))
		wantVisible(t, n, 0, "b1", "b2", "a3")
	})
}

// KAFKA-13727: an aborted record neither appears nor supersedes a committed one.
func TestCompactionOfTransactions(t *testing.T) {
	for _, tiered := range []string{"true", "false"} {
		t.Run("tiered="+tiered, func(t *testing.T) {
			n := startLog(t, 1, map[string]string{"cleanup.policy": "compact", "remote.storage.enable": tiered})
			a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
			a.write(0, "k.1")
			a.write(0, "k.2")
			a.commit()
			a.write(0, "k.aborted")
			b.write(0, "l.1")
			must(t, n.Admin().Roll(t.Context(), "log", 0))
			a.write(0, "l.aborted")
			a.abort()
			b.commit()
			if tiered == "true" {
				must(t, n.Admin().Copy(t.Context(), "log", 0, true))
			}
			_, err := n.Admin().Compact(t.Context(), "log", 0)
			must(t, err)
			wantVisible(t, n, 0, "k.2", "l.1")
			if tiered == "true" { // the rewrite has kept the outcomes
				wantVisible(t, n.Rebuild(), 0, "k.2", "l.1")
			}
		})
	}
}

// Compaction and an erase request rewrite the segments of transactions that the WAL has ended.
func TestObjectFirstTransactionsAreCompactedAndErased(t *testing.T) {
	n := startLog(t, 1, map[string]string{
		"diskless.enable": "true", "cleanup.policy": "compact", "file.delete.delay.ms": "0",
	})
	ctx := t.Context()
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "k.1")
	a.write(0, "k.2")
	a.write(0, "customer.committed")
	a.commit()
	a.write(0, "k.aborted")
	b.write(0, "l.1")
	must(t, n.Admin().Roll(ctx, "log", 0))
	a.abort() // both markers stay in the WAL and the active segment
	b.commit()
	_, err := n.Admin().Compact(ctx, "log", 0)
	must(t, err)
	wantVisible(t, n, 0, "k.2", "customer.committed", "l.1")

	a.write(0, "customer.aborted")
	a.write(0, "l.aborted")
	b.write(0, "customer.open")
	b.write(0, "m.1")
	a.abort()
	_, err = n.Admin().StartErase(ctx, "log", strings.NewReader("customer\n"), client.EraseOptions{})
	must(t, err)
	b.commit()
	var requests []client.Erase
	await.Success(t, "the end of the erase request", func() error {
		requests, err = n.Admin().Erases(ctx, "log")
		must(t, err)
		if len(requests) == 0 || !requests[0].Ended() {
			return fmt.Errorf("the requests are %+v", requests)
		}
		return nil
	})
	erased := []byte("customer.")
	found := append(secrets.InFiles(n.FS.SyncedCopy(), "/", erased), secrets.InBucket(n.Bucket, erased)...)
	if requests[0].State != client.EraseComplete || len(found) > 0 {
		t.Fatalf("after %+v, these remain: %v", requests[0], found)
	}
	a.write(0, "n.1")
	a.commit()
	wantVisible(t, n, 0, "k.2", "l.1", "m.1", "n.1")
	wantVisible(t, n.Rebuild(), 0, "k.2", "l.1", "m.1", "n.1")
}

func TestRetentionStopsAtAnOpenTransaction(t *testing.T) {
	n := startLog(t, 1, map[string]string{"remote.storage.enable": "false", "retention.bytes": "1"})
	p := newTxnProducer(t, n, "a", true)
	for _, value := range []string{"first", "second"} {
		p.write(0, value)
		must(t, n.Admin().Roll(t.Context(), "log", 0))
	}
	must(t, n.Admin().Retain(t.Context(), "log", 0, true))
	if start := logPartition(t, n, 0).LogStart; start != 0 {
		t.Errorf("retention has deleted the offsets below %d", start)
	}
}

func TestTransactionOutlivesItsRecords(t *testing.T) {
	for name, remove := range map[string]func(context.Context, *client.Client) error{
		"trim": func(ctx context.Context, a *client.Client) error {
			_, err := a.Trim(ctx, "log", 0, client.Trim{To: new(client.Position(1)), Confirm: true, AcceptLoss: true})
			return err
		},
		"purge": func(ctx context.Context, a *client.Client) error {
			first := []client.History{{HistoryGen: 1}}
			_, err := a.Purge(ctx, "log", client.Purge{Confirm: true, AcceptLoss: true, Partitions: first})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startLog(t, 1, nil)
			p := newTxnProducer(t, n, "a", false)
			p.write(0, "removed")
			must(t, remove(t.Context(), n.Admin()))
			p.write(0, "aborted")
			p.abort()
			p.write(0, "committed")
			p.commit()
			wantVisible(t, n, 0, "committed")
			p.write(0, "deleted")
			must(t, n.Admin().DeleteTopic(t.Context(), "log"))
			p.commit()
		})
	}
}
