package released

import (
	"archive/zip"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
)

// levelOf is the format level of the fixtures that have raised it.
var levelOf = map[string]int{"0.3.0": 2, "0.4.0": 3, "0.5.0": 4, "0.6.0": 4}

// hasLevel2 reports whether the fixtures of a release use the features of format level 2.
func hasLevel2(release string) bool { return levelOf[release] >= 2 }

// checkLevel2 checks the state that does not change by itself.
func (n node) checkLevel2() {
	n.t.Helper()
	n.checkReplaced(10, "key-2")
	n.expect("policy dataset list", "replaced")
	n.expect("topic describe imported", "log directory")
	n.checkRecords("imported", 0, 10)
	n.checkOffsets("erase-cleaning", 0, 10, []int64{0, 1, 2, 3, 5, 6, 7, 8, 9})
	n.checkCommitted("transactional", "committed-0", "committed-1")
	n.checkCommitted("transactional-object-first", "committed-0", "committed-1")
}

// abortOrphans ends the open transaction like `kafka-transactions abort`. At level 2 the bucket does not
// list its nodes, so the leaders would wait five minutes for a node that might have committed it.
func (n node) abortOrphans() {
	n.t.Helper()
	ctx, admin := n.t.Context(), kadm.NewClient(n.client())
	defer admin.Close()
	topics := kadm.TopicsSet{}
	for _, topic := range transactionTopics {
		topics.Add(topic, 0)
	}
	described, err := admin.DescribeProducers(ctx, topics)
	must(n.t, err)
	open := slices.DeleteFunc(described.SortedProducers(), func(p kadm.DescribedProducer) bool {
		return p.CurrentTxnStartOffset < 0
	})
	if len(open) == 0 {
		n.t.Fatal("the transaction was aborted before every possible coordinator had started")
	}
	for _, p := range open {
		abort := kadm.TxnMarkers{ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch}
		abort.Topics.Add(p.Topic, p.Partition)
		written, err := admin.WriteTxnMarkers(ctx, abort)
		must(n.t, err)
		written.EachPartition(func(r kadm.TxnMarkersPartitionResponse) { must(n.t, r.Err) })
	}
}

// finishLevel2 ends the open transaction, the erase requests and the import, and runs the policy with
// its data set on new records.
func (n node) finishLevel2() {
	n.t.Helper()
	cl := n.transactional(openID)
	n.begin(cl, "later")
	must(n.t, cl.EndTransaction(n.t.Context(), kgo.TryCommit))
	n.run("topic config erase-cleaning --set file.delete.delay.ms=0")
	n.run(n.importCommand(20))
	n.produce("imported", plainBatch(n.t, "imported", 20))
	n.fill("replaced", 10, 15)
	for _, topic := range []string{"transactional", "erase-waiting", "imported", "replaced"} {
		n.run("topic roll " + topic)
		n.await("topic copy " + topic)
	}
	n.await("topic compact replaced")
	n.await("topic erase erase-waiting --status --wait")
	n.await("topic erase erase-cleaning --status --wait")
}

func (n node) checkFinishedLevel2() {
	n.t.Helper()
	n.checkCommitted("transactional", "committed-0", "committed-1", "later-0", "later-1")
	n.checkCommitted("transactional-object-first", "committed-0", "committed-1", "later-0", "later-1")
	n.checkCommitted("erase-waiting", "committed-1", "later-0", "later-1")
	n.checkOffsets("erase-cleaning", 0, 10, []int64{0, 1, 2, 3, 5, 6, 7, 8, 9})
	for _, topic := range []string{"erase-waiting", "erase-cleaning"} {
		all, err := client.New(n.admin, nil).Erases(n.t.Context(), topic)
		if err != nil || len(all) != 1 || all[0].State != client.EraseComplete || all[0].Records != 1 {
			n.t.Errorf("the requests of %s are %+v, %v", topic, all, err)
		}
	}
	n.checkRecords("imported", 0, 25)
	n.checkReplaced(15, "key-2", "key-12")
}

// consume returns the committed records of a topic, up to the first that has the last key.
func (n node) consume(topic, last string) (records []*kgo.Record) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 2*time.Minute)
	defer cancel()
	cl := n.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	for !slices.ContainsFunc(records, func(r *kgo.Record) bool { return string(r.Key) == last }) {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			n.t.Fatalf("%s: %d records before %s: %v", topic, len(records), last, err)
		}
		records = append(records, fetches.Records()...)
	}
	return records
}

func (n node) checkCommitted(topic string, want ...string) {
	n.t.Helper()
	var got []string
	for _, r := range n.consume(topic, want[len(want)-1]) {
		got = append(got, string(r.Key))
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("%s has the committed keys %q, want %q", topic, got, want)
	}
}

// checkReplaced checks that "replaced" has the records [0,end), with new values for the listed keys.
func (n node) checkReplaced(end int64, listed ...string) {
	n.t.Helper()
	for i, r := range n.consume("replaced", fmt.Sprint("key-", end-1)) {
		want := fixtureRecord("replaced", int64(i))
		if slices.Contains(listed, string(want.Key)) {
			want.Value = []byte("gone")
		}
		if r.Offset != int64(i) || string(r.Key) != string(want.Key) || string(r.Value) != string(want.Value) {
			n.t.Errorf("record %d of replaced is %s=%s at offset %d", i, r.Key, r.Value, r.Offset)
		}
	}
}

// The clock goes back to when the fixture was written, because the transaction has timed out since.
func TestReleasedOpenTransactionCommits(t *testing.T) {
	t.Parallel()
	archive, err := zip.OpenReader("testdata/0.3.0/node.zip")
	must(t, err)
	defer archive.Close()
	written, err := archive.Open("killed/data/control.db")
	must(t, err)
	info, err := written.Stat()
	must(t, err)
	dir := extract(t, "0.3.0/node") + "/killed"
	n := startIn(t, dir, time.Until(info.ModTime().Add(time.Minute)), fixtureSettings...)

	open, err := client.New(n.admin, nil).Transaction(t.Context(), openID)
	if err != nil || open.State != "Ongoing" || len(open.Partitions) != len(transactionTopics) {
		t.Fatalf("the transaction is %+v, %v", open, err)
	}
	cl := n.client()
	defer cl.Close()
	commit := kmsg.NewPtrEndTxnRequest()
	commit.TransactionalID, commit.Commit = openID, true
	commit.ProducerID, commit.ProducerEpoch = open.ProducerID, int16(open.ProducerEpoch)
	if resp, err := commit.RequestWith(t.Context(), cl); err != nil || resp.ErrorCode != 0 {
		t.Fatalf("commit: %+v, %v", resp, err)
	}
	n.checkCommitted("transactional", "committed-0", "committed-1", "open-0", "open-1")
	n.checkCommitted("transactional-object-first", "committed-0", "committed-1", "open-0", "open-1")
}

// Nothing that a release could do raises the level, or stores anything that it cannot read.
func TestDowngrade(t *testing.T) {
	t.Parallel()
	for _, release := range releases[2:] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			downgrade(t, release)
		})
	}
}

func downgrade(t *testing.T, release string) {
	t.Helper()
	old, dir := binary.Release(t, release), extract(t, release+"/node")+"/stopped"
	n, p := serve(t, dir)
	n.extend(release, 35)
	n.checkExtended(release, 35)

	// This set and this request are too large for a conditional write.
	var keys strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&keys, "key-%d\n", 14+i)
	}
	file := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(file, []byte(keys.String()), 0o600))
	n.expect("policy dataset push listed "+file, "listed@2 with 20000 keys")
	n.run("topic create large --set retention.ms=-1 --set file.delete.delay.ms=0")
	n.fill("large", 0, 15)
	n.run("topic erase large --yes --keys-file " + file)
	status := fmt.Sprint("format level: ", levelOf[release])
	if !hasLevel4(release) {
		status += " (every node supports level"
	}
	n.expect("cluster status", status)
	must(t, p.Stop(t.Context()))

	n, p = serveRelease(t, release, options(t, dir))
	n.restorePending(release, true)
	n.await("topic erase large --status --wait")
	n.fill("large", 15, 20)
	n.checkOffsets("large", 0, 20, []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 15, 16, 17, 18, 19})
	n.checkExtended(release, 35)
	must(t, p.Stop(t.Context()))

	_, p = serve(t, dir) // writes the newest snapshot
	must(t, p.Stop(t.Context()))
	must(t, os.RemoveAll(dir+"/data"))
	if _, errs, err := binary.Run(t.Context(), old, nil, rebuildArgs(dir)...); err != nil {
		t.Fatalf("rebuild: %v\n%s", err, errs)
	}
	n, _ = serveRelease(t, release, options(t, dir))
	n.checkExtended(release, 35)
	n.run("policy activate replaced blank --dataset listed@2 --uncompacted --yes")
	n.await("topic compact replaced")
	n.checkReplaced(15, "key-2", "key-12", "key-14")
}
