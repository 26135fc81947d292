package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// restored waits for the only restore, and returns the records of partition 0 by offset.
func (w *world) restored() map[int64]string {
	var name string
	w.retry("the restore", func() error {
		all, err := w.admin().TopicRestores(w.ctx)
		if err != nil || all.Restores[0].State != admin.RestoreComplete {
			return fmt.Errorf("%+v, %s", all, fmt.Sprint(err))
		}
		name = all.Restores[0].As
		return nil
	})
	records := map[int64]string{}
	for got := (admin.Polled{End: 1}); got.Next < got.End; {
		poll := admin.Poll{Strategy: "offset", Offset: new(got.Next)}
		if got.Next == 0 {
			poll = admin.Poll{Strategy: "first"}
		}
		w.retry("a poll", func() (err error) {
			got, err = w.admin().Poll(w.ctx, name, 0, poll)
			return err
		})
		for _, r := range got.Records {
			records[r.Offset] = string(r.Value)
		}
	}
	return records
}

func TestFetchFromBeforeAnUndoWaitsForTheBucketOnlyOnce(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a)
		w.produce(p, "kept")
		epoch := int32(p.row().Epoch)
		w.must(a.broker().DeleteTopic(w.ctx, p.id().Topic))
		checked(w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t"}))(w)
		w.restored()

		w.bucket.Add(memory.Fault{Ops: memory.OpAny, Key: "trash/", Sticky: true, Hold: make(chan struct{})})
		req := fetchRequest(p, 1)
		req.Topics[0].Partitions[0].LastFetchedEpoch = epoch
		req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 10)
		resp := checked(send[*kmsg.FetchResponse](w.newClient(), w.leaderOf(p).id, 10*time.Second, req))(w)
		for _, got := range resp.Topics[0].Partitions {
			w.equal(got.ErrorCode, kerr.KafkaStorageError.Code)
		}
	})
}

// A trim must work on a full disk, although the node then cannot close a segment to upload it.
func TestTrimOnAFullDiskNamesWhatTheTrashLacks(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a)
		w.produce(p, "uploaded")
		w.must(a.admin().Roll(w.ctx, "t", 0))
		w.must(a.admin().Copy(w.ctx, "t", 0, true))
		w.produce(p, "trimmed", "kept")
		to := new(admin.Position(2))
		gap := func() admin.TrashGap {
			return checked(b.admin().Trim(w.ctx, "t", 0, admin.Trim{To: to, DryRun: true}))(w).TrashGap
		}
		free := fillDisk(w, b)
		w.equal(gap(), admin.TrashGap{})
		free()

		free = fillDisk(w, a)
		const cause = "the leader's disk is full or nearly full"
		w.equal(gap(), admin.TrashGap{Start: 1, End: 2, Cause: cause})
		purge := checked(b.admin().Purge(w.ctx, "t", admin.Purge{DryRun: true}))(w)
		w.equal(purge.Partitions[0].TrashGap, admin.TrashGap{Start: 1, End: 3, Cause: cause})
		// Without room for its checkpoint, the trim takes effect only later.
		if _, err := b.admin().Trim(w.ctx, "t", 0, admin.Trim{To: to, Confirm: true}); err != nil {
			w.wantOutcome(err, admin.OutcomeUnknown)
		}
		free()
		w.awaitEqual("the log start", func() any { return w.awaitLeader(p).View().LogStart }, 2)
		w.sleep(time.Minute)

		w.equal(checked(a.admin().Trash(w.ctx, "t"))(w).Entries[0].Partial, true)
		_, err := a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
		w.rejected(err, "lacks offsets 1 to 1")
	})
}

func TestTrimKeepsToItsPreviewAlthoughTheDiskFills(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a)
		w.produce(p, "uploaded")
		w.must(a.admin().Roll(w.ctx, "t", 0))
		w.must(a.admin().Copy(w.ctx, "t", 0, true))
		w.produce(p, "first", "second", "kept")
		to := new(admin.Position(3))
		trim := func(through *machine, accepted admin.TrashGap) error {
			_, err := through.admin().Trim(w.ctx, "t", 0, admin.Trim{To: to, Confirm: true, AcceptGap: &accepted})
			return err
		}
		preview := checked(b.admin().Trim(w.ctx, "t", 0, admin.Trim{To: to, DryRun: true}))(w)
		w.equal(preview.TrashGap, admin.TrashGap{})

		free := fillDisk(w, a)
		var named admin.TrashGap
		for _, accepted := range []admin.TrashGap{preview.TrashGap, {Start: 1, End: 2}, {Start: 2, End: 3}} {
			for _, through := range []*machine{a, b} {
				err := trim(through, accepted)
				w.wantOutcome(err, admin.OutcomeUnchanged)
				problem, _ := errors.AsType[*admin.Problem](err)
				named = problem.TrashGap
				w.equal([]int64{named.Start, named.End}, []int64{1, 3})
			}
		}
		w.equal(p.row().LogStart, 0)
		if err := trim(b, named); err != nil { // without room for its checkpoint, it takes effect only later
			w.wantOutcome(err, admin.OutcomeUnknown)
		}
		free()
		w.awaitEqual("the log start", func() any { return w.awaitLeader(p).View().LogStart }, 3)
	})
}

// The leader's disk fills at any moment of a trim. -seed and -seeds select the moments.
func TestTrimsBesideFillingDisksLoseOnlyWhatTheirPreviewsNamed(t *testing.T) {
	for i := range *seedCount {
		scenarioFrom(t, max(*firstSeed, 1)+i, nil, []*topic{{name: "t", trimmed: true}}, func(w *world) {
			p := w.partitions[0]
			w.startProducers()
			for range 6 {
				w.awaitService("more records", w.partitions)
				before, leader := p.view(), w.leaderOf(p)
				var trimming sync.WaitGroup
				trimming.Go(func() {
					w.sleep(w.dice.between(0, 5*ms))
					_ = w.trimAsPreviewed(p, before, before.end) // a refusal must keep the records
				})
				w.sleep(w.dice.between(0, 10*ms))
				free := fillDisk(w, leader)
				trimming.Wait()
				free()
				w.eventually("a healthy cluster", w.checkHealth)
			}
			before := p.view()
			w.retry("the last trim", func() error { return w.trimAsPreviewed(p, before, before.end) })
			w.undoTrims()
		})
	}
}

// wantOutcome requires that a trim has failed, and that its code and its text agree on the outcome.
func (w *world) wantOutcome(err error, want string) {
	p, ok := errors.AsType[*admin.Problem](err)
	w.require(ok && p.Outcome == want, "got %v (%+v), want the outcome %s", err, p, want)
	w.equal(strings.Contains(p.Detail, "the outcome is unknown"), want == admin.OutcomeUnknown)
}

func TestFailedTrimChangesNothingOrSaysThatItsOutcomeIsUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		failing string // the prefix of the keys that cannot be written
		outcome string
		start   int
	}{
		"before the log start is stored": {"trash/", admin.OutcomeUnchanged, 1},
		"after the log start is stored":  {"cluster/", admin.OutcomeUnknown, 2},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOn("t", settings{"min.insync.replicas": "1"}, a)
				w.produce(p, "first", "second", "third")
				trim := func(to admin.Position) error {
					_, err := b.adminWithin(5*time.Minute).Trim(w.ctx, "t", 0, admin.Trim{To: &to, Confirm: true})
					return err
				}
				w.wantOutcome(trim(9), admin.OutcomeUnchanged)
				w.must(trim(1)) // the first removal also needs a snapshot
				w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: c.failing, Sticky: true})
				w.wantOutcome(trim(2), c.outcome)
				w.bucket.Clear()
				w.sleep(time.Minute)
				w.equal(w.awaitLeader(p).View().LogStart, c.start)
			})
		})
	}
}

func TestTrimWhoseLeaderStopsAnsweringHasAnUnknownOutcome(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a)
		w.produce(p, "first", "second")
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Sticky: true, Hold: make(chan struct{})})
		time.AfterFunc(time.Second, func() { a.crash((*mem.FS).KillCopy) })
		_, err := b.adminWithin(time.Minute).Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true})
		w.wantOutcome(err, admin.OutcomeUnknown)
	})
}

// undoTrims restores a topic that was trimmed during the faults, and compares it with the ledger.
func (w *world) undoTrims() {
	var trash admin.Trash
	w.retry("the trash", func() (err error) {
		trash, err = w.admin().Trash(w.ctx, "")
		return err
	})
	candidates := slices.DeleteFunc(slices.Clone(w.partitions), func(p *partition) bool {
		trimmed := func(e admin.TrashEntry) bool { return e.Topic == p.topic.name && e.Cause == "trim" }
		return p.index > 0 || p.topic.redacted() || !slices.ContainsFunc(trash.Entries, trimmed)
	})
	if len(candidates) == 0 {
		return
	}
	p := pick(w.dice, candidates)
	before := p.view()
	r, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: p.topic.name, As: "back", AcceptLoss: true})
	w.must(err)
	var unkept [][2]int64 // a gap is excused only if the restore names it
	if r.HasGaps {
		p.locked(func() { unkept = p.unkept })
	}
	whole := !r.HasGaps && r.Partitions[0].LogStart == 0
	w.require(whole || before.era > 0 || len(unkept) > 0, "no loss explains %+v", r)
	got := w.restored()
	p.check(before, func() {
		for offset, known := range p.at {
			value, found := got[offset]
			due := !slices.ContainsFunc(unkept, func(u [2]int64) bool { return u[0] <= offset && offset < u[1] })
			if before.era > 0 {
				due = !r.HasGaps && r.Partitions[0].LogStart <= offset
			}
			if (found || due && offset < before.end) && value != string(known.value) {
				p.fail("the restore has %q at offset %d instead of %s", value, offset, known)
			}
		}
	})
	w.saw("trim undone")
}
