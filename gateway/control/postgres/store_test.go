package postgres

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/controltest"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func open(t testing.TB, url string, o Options) *Store {
	t.Helper()
	s := must(Open(t.Context(), url, o))
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestConformance(t *testing.T) {
	t.Parallel()
	pg, schemas := pgsrv.Start(t), 0
	e := controltest.Engine{
		Open: func(t testing.TB, o controltest.Options) control.Store {
			t.Helper()
			schemas++
			return open(t, pg.URL(fmt.Sprint("s", schemas)), Options{Now: o.Now, Rand: o.Rand})
		},
		Reopen: func(t testing.TB, s control.Store) control.Store {
			t.Helper()
			must(0, s.Close())
			return open(t, pg.URL(s.(*Store).schema), s.(*Store).o)
		},
	}
	controltest.Run(t, e)
	controltest.RunSeal(t, e)
	controltest.RunDocuments(t, e)
	controltest.RunCluster(t, e)
	if os.Getenv("STRANDLINE_SOAK") != "" { // it creates a schema for each of its runs
		controltest.Differential(t, controltest.Engine{Open: func(_ testing.TB, o controltest.Options) control.Store {
			return model.New(model.Options{Now: o.Now, Rand: o.Rand})
		}}, e)
	}
}

func TestFaults(t *testing.T) {
	t.Parallel()
	pg := pgsrv.Start(t)
	for name, test := range map[string]func(*testing.T, *pgsrv.Server){
		"LostCommitResponse": lostCommitResponse, "ConcurrentNodes": concurrentNodes, "StalledLockHolder": stalledLockHolder,
		"RestartAndRollback": restartAndRollback, "LongGroupID": longGroupID, "Rejections": rejections,
		"MigrationUnderOldNodes": migrationUnderOldNodes, "SkipWhileWritesWait": skipWhileWritesWait,
		"RepeatedPurge": repeatedPurge,
	} {
		t.Run(name, func(t *testing.T) { test(t, pg) })
	}
}

// repeatedPurge is outside controltest, because the stores of other modules need not support it.
func repeatedPurge(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s := t.Context(), open(t, pg.URL("purge"), Options{})
	ses := must(s.OpenSession(ctx, 1))
	want := must(s.CreateTopic(ctx, ses, control.NewTopic{Name: "t", Partitions: 2}))
	commits := []control.OffsetCommit{
		{Group: "g", Partition: tiers.PartitionID{Topic: want.ID, Index: 0}, Gen: 1, Offset: 9},
		{Group: "g", Partition: tiers.PartitionID{Topic: want.ID, Index: 1}, Gen: 1, Offset: 8},
	}
	must(0, s.CommitOffsets(ctx, ses, commits))
	p := &want.Partitions[0]
	p.Gen, p.FirstEpoch, p.Epoch = 3, 4, 9
	want.Rev = must(s.EditReplicas(ctx, ses, nil, func(_ []byte, topics []control.Topic) error {
		topics[0].Partitions[0] = *p
		return nil
	}))
	got := must(s.Dump(ctx))
	if !reflect.DeepEqual(got.Topics, []control.Topic{want}) || len(got.Offsets) != 1 || got.Offsets[0].Offset != 8 {
		t.Errorf("topics %+v and offsets %+v, want %+v", got.Topics, got.Offsets, want)
	}
}

func lostCommitResponse(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	link := faultproxy.NewLink(t, pg.Addr)
	s := open(t, pgsrv.URLAt(link.Addr, "lost"), Options{})
	ses := must(s.OpenSession(t.Context(), 1))
	for i, response := range []string{"COMMIT", "UPDATE 1", "BEGIN"} {
		dropped := link.DropResponse(response)
		topic, err := s.CreateTopic(t.Context(), ses, control.NewTopic{Name: fmt.Sprint(i), Partitions: 1})
		if stored := must(s.Topics(t.Context())); err != nil || !dropped() || len(stored) != i+1 || !reflect.DeepEqual(stored[i], topic) {
			t.Fatalf("after losing %q (%v): created %+v, %v; stored %+v", response, dropped(), topic, err, stored)
		}
	}
}

func concurrentNodes(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	var nodes sync.WaitGroup
	for node := range tiers.NodeID(4) {
		nodes.Go(func() {
			s := open(t, pg.URL("shared"), Options{})
			ses := must(s.OpenSession(t.Context(), node))
			for i := range 10 {
				id := tiers.PartitionID{Topic: must(s.CreateTopic(t.Context(), ses, control.NewTopic{Name: fmt.Sprint(node, "-", i), Partitions: 1})).ID}
				must(s.ProducerIDs(t.Context(), ses, 1))
				must(0, s.CommitOffsets(t.Context(), ses, []control.OffsetCommit{
					{Group: fmt.Sprint(node % 2), Partition: id, Gen: 1}, {Group: fmt.Sprint(1 - node%2), Partition: id, Gen: 1},
				}))
			}
		})
	}
	nodes.Wait()
	s := open(t, pg.URL("shared"), Options{})
	if st := must(s.Dump(t.Context())); st.Rev != 40 || st.NextProducer != 40 || len(st.Offsets) != 80 || len(must(s.Changes(t.Context(), 0))) != 40 {
		t.Errorf("revision %d, next producer %d, %d offsets", st.Rev, st.NextProducer, len(st.Offsets))
	}
}

func stalledLockHolder(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	paused, other := open(t, pg.URL("stalled"), Options{}), open(t, pg.URL("stalled"), Options{})
	_, err := paused.EditReplicas(t.Context(), must(paused.OpenSession(t.Context(), 1)), nil, func([]byte, []control.Topic) error {
		must(other.OpenSession(t.Context(), 1)) // needs the lock that this transaction holds
		return nil
	})
	if tiers.KindOf(err) != tiers.StaleFence {
		t.Errorf("the paused node's retry returned %v, want a stale fence", err)
	}
}

func restartAndRollback(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s := t.Context(), open(t, pg.URL("restart"), Options{})
	incarnation := func() string {
		s.leases.Reset()
		return must(s.ReadCluster(ctx)).Incarnation
	}
	s.Trust(incarnation())
	ses := must(s.OpenSession(ctx, 1))
	must(0, pg.Backup(ctx))
	brief, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if _, err := s.ProducerIDs(brief, ses, 1); tiers.KindOf(err) != tiers.TimedOut || must(s.LostWrites(ctx, incarnation())) {
		t.Fatalf("a write before verification returned %v, or the restart counts as a loss", err)
	}
	s.Trust(incarnation())
	must(s.ProducerIDs(ctx, ses, 1))
	must(0, pg.Restore(ctx))
	if !must(s.LostWrites(ctx, incarnation())) {
		t.Error("the lost write was not detected")
	}
}

// The writes that await the verification of an incarnation hold their writers.
func skipWhileWritesWait(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s := t.Context(), open(t, pg.URL("skip"), Options{})
	s.Trust("an earlier incarnation")
	for range maxWriters {
		<-s.idle
	}
	record := must(s.ReadCluster(ctx))
	bounded, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	if !must(s.SkipEpochs(bounded, record, []byte("verified"), 100)) {
		t.Error("the record was not replaced")
	}
	record.Incarnation = "one that has ended"
	if _, err := s.SkipEpochs(bounded, record, nil, 100); !strings.Contains(fmt.Sprint(err), "restarted again") {
		t.Errorf("a gap in an ended incarnation returned %v", err)
	}
}

func longGroupID(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s := t.Context(), open(t, pg.URL("long"), Options{})
	ses, raw := must(s.OpenSession(ctx, 1)), make([]byte, control.MaxGroupID)
	must(rand.Read(raw))
	group, id := string(raw), tiers.PartitionID{Topic: must(s.CreateTopic(ctx, ses, control.NewTopic{Name: "t", Partitions: 1})).ID}
	for i := range 2 {
		must(0, s.PutGroup(ctx, ses, control.Group{ID: group, Generation: int32(i)}))
		must(0, s.CommitOffsets(ctx, ses, []control.OffsetCommit{{Group: group, Partition: id, Gen: 1, Offset: tiers.Offset(i)}}))
	}
	if got := must(s.Offsets(ctx, group)); len(got) != 1 || got[0].Offset != 1 || must(s.Group(ctx, group)).Generation != 1 {
		t.Errorf("the group has %d offsets, or an old value", len(got))
	}
}

// A node that knows only schema 1 keeps reading and writing while another node migrates.
func migrationUnderOldNodes(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx := t.Context()
	old := open(t, pg.URL("upgrade"), Options{})
	must(old.pool.Exec(ctx, `DROP FUNCTION stamp_partition CASCADE; ALTER TABLE partitions DROP COLUMN segments_version; DROP TABLE transactions;
		UPDATE schema_version SET version = 1; ALTER TABLE schema_version DROP CONSTRAINT schema_version_pkey;
		ALTER TABLE cluster DROP CONSTRAINT cluster_pkey; ALTER TABLE configs DROP row_id; ALTER TABLE groups DROP row_id;
		ALTER TABLE offsets DROP row_id`))
	ses := must(old.OpenSession(ctx, 1))
	p := tiers.PartitionID{Topic: must(old.CreateTopic(ctx, ses, control.NewTopic{Name: "t", Partitions: 1})).ID}
	must(0, old.CommitOffsets(ctx, ses, []control.OffsetCommit{{Group: "g", Partition: p, Gen: 1, Offset: 7}}))
	var upgraded *Store
	must(0, engine{old}.Read(ctx, "read", func(tx sqlstore.Tx) error {
		upgraded = open(t, pg.URL("upgrade"), Options{})
		if st := must(sqlstore.ReadState(tx)); len(st.Topics[0].Partitions) != 1 || len(st.Offsets) != 1 {
			t.Errorf("a transaction that began before the migration reads %+v", st.Topics)
		}
		return nil
	}))
	before, all := must(upgraded.SegmentsVersion(ctx, p, 1)), must(upgraded.AllSegmentsVersion(ctx))
	must(0, old.CopyStarted(ctx, partition.Fence{Partition: p, Gen: 1, NodeEpoch: ses.Epoch},
		tiers.RemoteSegment{ID: tiers.SegmentID{1}, Partition: p, Gen: 1, End: 1, Epochs: tiers.Lineage{{}}}))
	if after := must(upgraded.SegmentsVersion(ctx, p, 1)); before == "" || after == before {
		t.Errorf("the version is %q before an upload and %q after it", before, after)
	}
	if must(upgraded.AllSegmentsVersion(ctx)) == all {
		t.Error("the version of all segments misses another node's upload")
	}
	var minReader int
	must(0, old.pool.QueryRow(ctx, "SELECT min_reader FROM schema_version").Scan(&minReader))
	if minReader != 1 {
		t.Errorf("min_reader is %d, which keeps older nodes from starting", minReader)
	}
}

func rejections(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	must(open(t, pg.URL("newer"), Options{}).pool.Exec(t.Context(), "UPDATE schema_version SET version = 99, min_reader = 99; CREATE TABLE public.users ()"))
	must(0, open(t, pg.URL("level"), Options{}).RaiseFormatLevel(t.Context(), 99))
	for url, want := range map[string]string{
		pg.URL("a") + "&keepalives=yes": "keepalives=yes",
		pg.URL("level"):                 "format level 99",
		pg.URL("newer"):                 "newer release",
		pg.URL("public"):                "another application",
		pg.URL("a,b"):                   "one schema name",
		"postgres://postgres:hunter2@" + pg.Addr + "/missing?sslmode=disable": "the database must exist",
		"postgres://postgres:hunter2@" + must(pgsrv.FreeAddr(t.Context())):    "unavailable",
	} {
		if _, err := Open(t.Context(), url, Options{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %q and no password", url, err, want)
		}
	}
}
