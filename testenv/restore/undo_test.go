package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

var billing = client.Reader{Group: "billing"}

func (s *site) set(topic string, pairs ...string) {
	s.t.Helper()
	changes := map[string]*string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		changes[name] = &value
	}
	must(s.t, s.Admin().AlterConfigs(s.t.Context(), topic, changes))
}

func (s *site) remove(topic string) {
	s.t.Helper()
	must(s.t, s.Admin().DeleteTopic(s.t.Context(), topic))
	s.awaitDeletions()
}

func (s *site) uploading() bool {
	c := s.Broker().Catalog()
	return len(c.WithDeleted().Topics()) > len(c.Topics())
}

func (s *site) awaitDeletions() {
	s.t.Helper()
	await.True(s.t, "the uploads of deleted topics", func() bool { return !s.uploading() })
	await.True(s.t, "the deletion of the rows", func() bool {
		stored, err := s.Broker().Stored(s.t.Context())
		return err == nil && stored.Deleted == 0
	})
}

func (s *site) trimTo(topic string, to client.Position) {
	s.t.Helper()
	_, err := s.Admin().Trim(s.t.Context(), topic, 0, client.Trim{To: &to, Confirm: true})
	must(s.t, err)
	s.clean()
}

func (s *site) tryPurge(topic string) error {
	t, _ := s.Broker().Catalog().Topic(topic)
	_, err := s.Admin().Purge(s.t.Context(), topic,
		client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: int32(t.Partitions[0].Gen)}}})
	return err
}

func (s *site) purge(topic string) {
	s.t.Helper()
	must(s.t, s.tryPurge(topic))
	s.settle()
}

// after restarts the node later, and runs everything that deletes.
func (s *site) after(d time.Duration, defaults settings) {
	s.t.Helper()
	s.ahead.Add(int64(d - month))
	s.age(defaults)
}

// contents returns the committed records of partition 0.
func (s *site) contents(topic string) (out []string) {
	s.t.Helper()
	for poll := (client.Poll{Strategy: "first"}); ; {
		var got client.Polled
		await.Success(s.t, "a poll", func() (err error) {
			got, err = s.Admin().Poll(s.t.Context(), topic, 0, poll)
			return err
		})
		for _, r := range got.Records {
			out = append(out, fmt.Sprintf("%d %d %s=%s", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value))
		}
		if got.Next >= got.End {
			return out
		}
		poll = client.Poll{Strategy: "offset", Offset: &got.Next}
	}
}

func (s *site) wantContents(topic string, want []string) {
	s.t.Helper()
	if got := s.contents(topic); !slices.Equal(got, want) || len(want) == 0 {
		s.t.Fatalf("%s has\n%q, want\n%q", topic, got, want)
	}
}

func (s *site) trash() []client.TrashEntry {
	s.t.Helper()
	trash, err := s.Admin().Trash(s.t.Context(), "")
	must(s.t, err)
	return trash.Entries
}

func (s *site) undo(request client.NewRestore) client.TopicRestore {
	s.t.Helper()
	_, err := s.Admin().RestoreTopic(s.t.Context(), request)
	must(s.t, err)
	return s.awaitRestore(client.RestoreComplete)
}

// awaitRestore waits until the newest restore has ended in a state.
func (s *site) awaitRestore(state string) (r client.TopicRestore) {
	s.t.Helper()
	await.Success(s.t, "the end of the restore", func() error {
		all, err := s.Admin().TopicRestores(s.t.Context())
		must(s.t, err)
		r = all.Restores[len(all.Restores)-1]
		if r.State == client.RestoreRunning {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	if r.State != state {
		s.t.Fatalf("%+v", r)
	}
	s.settle()
	return r
}

func (s *site) refuses(request client.NewRestore, want string) {
	s.t.Helper()
	if _, err := s.Admin().RestoreTopic(s.t.Context(), request); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Fatalf("got %v, want %q", err, want)
	}
}

func (s *site) awaitNoObjects(prefix string) {
	s.t.Helper()
	await.True(s.t, "no objects in "+prefix, func() bool { return len(s.Bucket.Keys(prefix)) == 0 })
}

const policy = "strandline.retention.policy"

func (s *site) expireByPolicy() {
	s.upload("t")
	s.set("t", policy+"=builtin:tiered-age", policy+`.config={"drop_local_ms":0,"expire_ms":1}`,
		policy+".max.percent=100", "strandline.undo.ms=0")
	await.True(s.t, "an expiry", func() bool { s.clean(); return !s.serves(record{"t", 0}) })
}

func TestEmptyingTheTrashEndsAGracePeriod(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	s.write("t")
	s.expireByPolicy()
	_, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{Topic: "t"})
	must(t, err)
	await.True(t, "the deletion", func() bool { return !recordsIn(s.Bucket)[record{"t", 0}] })
}

func TestEveryRemovalCanBeUndoneFromABackup(t *testing.T) {
	t.Parallel()
	removals := map[string]func(*site){
		"delete":            func(s *site) { s.remove("t") },
		"purge":             func(s *site) { s.purge("t"); s.write("t") },
		"trim in a batch":   func(s *site) { s.trimTo("t", 3) },
		"trim, then delete": func(s *site) { s.trimTo("t", 1); s.trimTo("t", 3); s.remove("t") },
		"retention":         func(s *site) { s.set("t", "retention.ms=60000"); s.after(time.Hour, forever) },
		"default":           func(s *site) { s.after(time.Hour, settings{"retention.ms": "60000"}) },
		"policy":            (*site).expireByPolicy,
	}
	for name, remove := range removals {
		for _, diskless := range []string{"false", "true"} {
			t.Run(name+", diskless="+diskless, func(t *testing.T) {
				s := start(t, forever)
				s.fill("t", settings{"diskless.enable": diskless, "strandline.compaction.survivor": "timestamp"})
				s.write("t") // these are not uploaded
				must(t, s.Admin().SetProgress(t.Context(), "t", 0, billing, 1, 1))
				want := s.contents("t")
				remove(s)
				if got := s.trash(); len(got) == 0 || got[0].Partial {
					t.Fatalf("the trash has %+v", got)
				}
				target := memory.New()
				cleanRound(t, s.Bucket.Clone(), target)
				s = s.promote(target)
				s.clean()
				s.undo(client.NewRestore{Topic: "t", As: "back"})
				s.clean()
				s.wantContents("back", want)
				back, _ := s.Broker().Catalog().Topic("back")
				progress, err := s.Admin().Progress(t.Context(), "back", 0, billing)
				if err != nil || progress.Stored == nil || *progress.Stored != 1 || back.Configs[policy] != "" ||
					back.Configs["diskless.enable"] != diskless || back.Configs["strandline.compaction.survivor"] == "" {
					t.Fatalf("%+v, %+v, %v", back.Configs, progress, err)
				}
				s.write("back")
			})
		}
	}
}

func TestTrashOutlastsTheSweepAndThenExpires(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("deleted", nil)
	s.fill("trimmed", nil)
	s.write("trimmed")
	s.after(month, forever)
	s.remove("deleted")
	s.trimTo("trimmed", 3)
	live := s.contents("trimmed")
	s.after(23*time.Hour, forever)
	_, err := s.Admin().Sweep(t.Context(), false, true)
	must(t, err)
	cost, err := s.Admin().Cost(t.Context())
	if keys := s.Bucket.Keys("topics/"); err != nil || len(keys) != 6 || cost.Trash.StoredBytes == 0 {
		t.Fatalf("%q, %+v, %v", keys, cost.Trash, err)
	}
	s.after(2*time.Hour, forever)
	s.awaitNoObjects("trash/")
	s.refuses(client.NewRestore{Topic: "deleted"}, "the trash has nothing")
	if keys := s.Bucket.Keys("topics/"); len(keys) != 2 {
		t.Fatalf("%q", keys)
	}
	s, _ = s.restore(s.Bucket.Clone(), forever, gateway.RebuildDeps{})
	s.wantContents("trimmed", live)
}

func TestOrdinaryRemovalsLeaveNoTrash(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	for name, set := range map[string]settings{"off": {"strandline.undo.ms": "0"}, "own": {"file.delete.delay.ms": "0"}} {
		s.fill(name, set)
		s.remove(name)
	}
	s.fill("streams", nil)
	o, err := s.Broker().Owner("streams", 0)
	must(t, err)
	_, err = o.DeleteRecords(t.Context(), tiers.NoOffset)
	must(t, err)
	s.awaitNoObjects("topics/")
	s.fill("aging", forever)
	s.set("aging", "retention.ms=864000000")
	s.age(nil)
	if keys := slices.Concat(s.Bucket.Keys("topics/"), s.Bucket.Keys("trash/")); len(keys) > 0 {
		t.Fatalf("%q", keys)
	}
}

func TestLegalHoldKeepsTheTrash(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", forever)
	want := s.contents("t")
	s.after(month, nil)
	s.set("t", "retention.ms=63072000") // meant as seconds
	s.clean()
	s.set("t", "retention.ms=-1", "strandline.legal.hold=true")
	s.after(month, nil)
	if _, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{All: true}); err == nil {
		t.Fatal("the trash was emptied")
	}
	s.undo(client.NewRestore{Topic: "t", As: "back"})
	s.wantContents("back", want)
	if s.Admin().DeleteTopic(t.Context(), "back") == nil {
		t.Fatal("the restored topic is not held")
	}
}

func TestLegalHoldStopsAQueuedDeletion(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{"file.delete.delay.ms": "3600000"})
	s.trimTo("t", client.Latest)
	s.set("t", "strandline.legal.hold=true")
	s.age(nil)
	if !recordsIn(s.Bucket)[record{"t", 0}] {
		t.Fatal("the segment was deleted")
	}
	s.set("t", "strandline.legal.hold=false")
	s.awaitNoObjects("topics/")
}

func TestRestoredRecordsDoNotExpireAgain(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{"retention.ms": "3600000"})
	want := s.contents("t")
	s.remove("t")
	s.after(2*time.Hour, nil)
	if r := s.undo(client.NewRestore{Topic: "t"}); !strings.Contains(fmt.Sprint(r.Notes), `retention.ms is set to "-1"`) {
		t.Errorf("%+v", r)
	}
	s.age(nil)
	s.wantContents("t", want)
}

func TestTombstonesOutlastTheTrash(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{"cleanup.policy": "compact", "delete.retention.ms": "0"})
	s.trimTo("t", client.Latest)
	_, err := s.Admin().ProduceTo(t.Context(), "t", 0,
		client.Record{Key: []byte("k")}, client.Record{Key: []byte("last"), Value: []byte("v")})
	must(t, err)
	s.upload("t")
	s.clean()
	s.after(time.Hour, nil)
	if got := s.contents("t"); len(got) != 2 {
		t.Fatalf("a restore would revive the key: %q", got)
	}
	s.after(month, nil)
	await.True(t, "the removal of the tombstone", func() bool { s.clean(); return len(s.contents("t")) == 1 })
}

func TestDamagedTrashNeedsAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	first := s.Bucket.Keys("topics/")[0]
	s.write("t")
	want := s.contents("t")[2:]
	s.remove("t")
	must(t, s.Bucket.FlipBit(first, 70))
	_, err := s.Admin().RestoreTopic(t.Context(), client.NewRestore{Topic: "t"})
	must(t, err)
	s.awaitRestore(client.RestoreFailed)
	s.refuses(client.NewRestore{Topic: "t"}, "an earlier restore has not finished")
	s.remove("t")
	if r := s.undo(client.NewRestore{Topic: "t", AcceptLoss: true}); !strings.Contains(fmt.Sprint(r.Notes), "0 to 1") {
		t.Errorf("%+v", r)
	}
	s.wantContents("t", want)
	must(t, s.Bucket.Delete(t.Context(), first))
	s.refuses(client.NewRestore{Topic: "t", As: "again"}, "partition 0 lacks offsets 0 to 1")
}

func TestRunningRestoreKeepsItsSourceAndSurvivesTheLossOfTheDisk(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	want, records := s.contents("t"), s.Bucket.Keys("topics/")[0]
	s.remove("t")
	s.Bucket.Add(memory.Fault{Ops: memory.OpAny &^ memory.OpDelete, Key: records, Sticky: true, Err: remote.ErrDenied})
	_, err := s.Admin().RestoreTopic(t.Context(), client.NewRestore{Topic: "t"})
	must(t, err)
	emptied, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{Topic: "t"})
	if err != nil || !slices.Equal(emptied.Restoring, []string{"t"}) {
		t.Fatalf("%+v, %v", emptied, err)
	}
	s, _ = s.restore(s.Bucket.Clone(), forever, gateway.RebuildDeps{})
	s.awaitRestore(client.RestoreComplete)
	s.wantContents("t", want)
}

func TestRemovalThatCannotBeUndoneIsNotMade(t *testing.T) {
	t.Parallel()
	for _, applied := range []bool{false, true} {
		s := start(t, forever)
		s.fill("t", nil)
		s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Applied: applied, Err: remote.ErrDenied})
		if err := s.Admin().DeleteTopic(t.Context(), "t"); err == nil || !strings.Contains(err.Error(), "--free-space") {
			t.Fatal(err)
		}
		s.Bucket.Clear()
		s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Sticky: true, Applied: applied, Err: remote.ErrDenied})
		if s.tryPurge("t") == nil {
			t.Fatal("the purge succeeded")
		}
		s.set("t", "retention.bytes=0")
		if s.Admin().Retain(t.Context(), "t", 0, true) == nil {
			t.Fatal("retention succeeded")
		}
		s.set("t", "retention.bytes=-1")
		s.Shutdown()
		s.Bucket.Clear()
		s.open(forever, s.FS, s.Bucket)
		s.write("t")
		if got := s.trash(); len(got) > 0 {
			t.Fatalf("%+v", got)
		}
		s.age(forever)
		s.awaitNoObjects("trash/")
		s.wantKept("t", true)
	}
}

func TestEachHistoryOfANameCanBeRestored(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	var want [][]string
	for range 2 {
		s.fill("t", nil)
		for _, remove := range []func(string){s.purge, s.remove} {
			s.write("t")
			want = append(want, s.contents("t"))
			remove("t")
		}
	}
	for i, e := range s.trash()[:3] {
		name := fmt.Sprint("copy", i)
		r := s.undo(client.NewRestore{Topic: "t", As: name, Entry: e.ID})
		if strings.Contains(fmt.Sprint(r.Notes), "after the purge") != (e.Cause == "purge") {
			t.Errorf("the undo of a %s has the notes %q", e.Cause, r.Notes)
		}
		s.wantContents(name, want[i])
	}
	if r := s.undo(client.NewRestore{Topic: "t"}); len(r.Notes) != 3 {
		t.Errorf("the other entries are not named: %+v", r)
	}
	s.wantContents("t", want[3])
}

func TestTrimDuringAPurgeDoesNotShortenItsRestore(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.write("t")
	want, reached, hold, done := s.contents("t"), make(chan memory.Call), make(chan struct{}), make(chan error, 1)
	s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "-purge-", Reached: reached, Hold: hold})
	go func() { done <- s.tryPurge("t") }()
	<-reached
	s.trimTo("t", 1)
	close(hold)
	must(t, <-done)
	s.undo(client.NewRestore{Topic: "t", As: "back"})
	s.wantContents("back", want)
}

func TestDeletionWithoutTrashSparesTheEarlierTrash(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	want := s.contents("t")
	s.write("t")
	s.trimTo("t", 2)
	s.set("t", "strandline.undo.ms=0", "cleanup.policy=compact")
	if r := s.undo(client.NewRestore{Topic: "t", As: "back"}); !strings.Contains(fmt.Sprint(r.Notes), "cleanup.policy") {
		t.Errorf("the restored records would be compacted: %+v", r)
	}
	s.remove("t")
	s.refuses(client.NewRestore{Topic: "t"}, "from offset 2 on were deleted for good")
	s.undo(client.NewRestore{Topic: "t", AcceptLoss: true})
	s.wantContents("t", want)
}
