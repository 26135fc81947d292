package partition

// Polls and the end of histories: work in flight during a purge must not affect the new history.
// The test drives the owner and so chooses each order of events. gateway/broker tests the
// same with real purges.

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// onward is a poll that continues at the consumer's committed offset.
func onward(group string, commit bool) PollRequest {
	return PollRequest{Group: group, Count: 100, MaxBytes: 1 << 20, Commit: commit}
}

// poll has the loop take a poll, which waits for a worker then.
func (d *driven) poll(r PollRequest) <-chan pollResponse {
	d.t.Helper()
	response := make(chan pollResponse, 1)
	d.step(func(s *state) { s.poller.begin(s, pollCall{d.t.Context(), r, response, new(acceptance)}) })
	return response
}

// polled is a whole poll, which must succeed.
func (d *driven) polled(r PollRequest) PollResult {
	d.t.Helper()
	response := d.poll(r)
	d.run("poll.read")
	if r.Commit && len(response) == 0 {
		d.run("commit.assign")
	}
	a := d.responded(response)
	if a.err != nil {
		d.t.Fatal(a.err)
	}
	return a.result
}

// responded returns the response to a poll, which must have completed.
func (d *driven) responded(response <-chan pollResponse) pollResponse {
	d.t.Helper()
	select {
	case a := <-response:
		res, err := d.Owner.polled(a)
		return pollResponse{res, err}
	default:
		d.t.Fatal("the poll did not return")
		return pollResponse{}
	}
}

// wantRejected checks H5: a retriable error, no records, no commit, no work in flight and no
// reservation.
func (d *driven) wantRejected(w *world, response <-chan pollResponse, kind tiers.Kind) {
	d.t.Helper()
	a := d.responded(response)
	wantKind(d.t, a.err, kind)
	if len(a.result.Records) != 0 || a.result.Next != 0 {
		d.t.Errorf("it was given %+v all the same", a.result)
	}
	p := &d.s.poller
	if len(w.rows.next) != 0 || len(p.commits)+len(p.storing)+len(p.calls) != 0 || p.known.Len() != 0 {
		d.t.Errorf("stored %v, left %+v", w.rows.next, p)
	}
}

func offsets(r PollResult) (out []tiers.Offset) {
	for _, rec := range r.Records {
		out = append(out, rec.Offset)
	}
	return out
}

func wantOffsets(t *testing.T, r PollResult, from, next tiers.Offset) {
	t.Helper()
	var want []tiers.Offset
	for o := from; o < next; o++ {
		want = append(want, o)
	}
	if fmt.Sprint(offsets(r)) != fmt.Sprint(want) || r.Next != next {
		t.Fatalf("got offsets %v, next %d; want [%d,%d)", offsets(r), r.Next, from, next)
	}
}

// fence is the first step of a purge. The loop hears of it now or later.
func (d *driven) fence() {
	d.t.Helper()
	d.Fence(tiers.E(tiers.HistoryChanged, "purge", "", "history %d ends", d.id.Gen))
	d.step(func(s *state) { s.onFence(d.fencedErr("own")) })
}

// renew is the rest of a purge: the row begins a new history, without progress, and
// its owner removes the old one.
func (w *world) renew(old *driven) *driven {
	w.t.Helper()
	old.end()
	w.id.Gen, w.id.Epoch = w.id.Gen+1, w.id.Epoch+1
	w.rows.gen, w.rows.epoch, w.rows.next = w.id.Gen, w.id.Epoch, map[string]tiers.Offset{}
	return w.drive()
}

// A poll reads, the partition is purged and filled again, the read comes home. The
// cases differ in how many records there are then, in whether progress is to be
// stored, and in how often the partition is purged.
func TestPollAfterAPurgeWithMoreNewRecords(t *testing.T)  { purgedUnderAPoll(t, 3, 5, 1, true) }
func TestPollAfterAPurgeWithFewerNewRecords(t *testing.T) { purgedUnderAPoll(t, 10, 2, 1, true) }
func TestNothingIsStored(t *testing.T)                    { purgedUnderAPoll(t, 3, 5, 1, false) }
func TestTwoPurges(t *testing.T)                          { purgedUnderAPoll(t, 3, 5, 2, true) }

// purgedUnderAPoll has the read end before the purge, and begin only after it, when
// its files are others.
func purgedUnderAPoll(t *testing.T, records, renewed, purges int, commit bool) {
	t.Helper()
	for _, readFirst := range []bool{true, false} {
		t.Run(fmt.Sprintf("read first=%v", readFirst), func(t *testing.T) {
			w := newWorld(t)
			d := w.drive()
			d.fill(records)
			response := d.poll(onward("c", commit))
			read := d.take("poll.read")
			var home outcome
			if readFirst {
				home = read.run(t.Context(), d.tools())
				if n := len(home.(pollDone).Records); n != records {
					t.Fatalf("it has read %d records", n)
				}
			}
			d.fence()
			now := w.renew(d)
			for range purges - 1 {
				now.fence()
				now = w.renew(now)
			}
			now.fill(renewed)
			if !readFirst {
				home = read.run(t.Context(), d.tools())
			}
			d.step(home.on)
			d.wantRejected(w, response, tiers.HistoryChanged)
			wantOffsets(t, now.polled(onward("c", commit)), 0, tiers.Offset(renewed))
			now.end()
		})
	}
}

// TestI3: a group polls without a commit, waits for the bucket, and the history ends.
// A Kafka fetch in the same place is in TestR17.
func TestPurgedUnderAReadOfTheBucket(t *testing.T) {
	w, d := tiered(t)
	response := d.poll(onward("g", false))
	read, home := d.take("poll.read"), make(chan outcome)
	hold, reached := make(chan struct{}), make(chan memory.Call)
	w.bucket.Add(memory.Fault{Ops: memory.OpRead, Hold: hold, Reached: reached})
	go func() { home <- read.run(t.Context(), d.tools()) }()
	<-reached
	d.fence()
	close(hold)
	d.step((<-home).on)
	d.wantRejected(w, response, tiers.HistoryChanged)
	if last, err := d.LastPolled(t.Context(), "g"); err == nil {
		t.Errorf("the old owner still responds: %d", last)
	}
	now := w.renew(d)
	now.fill(2)
	wantOffsets(t, now.polled(onward("g", false)), 0, 2)
	now.end()
}

// A poll was accepted, its progress waits to be stored, and the partition is
// purged: before the job is made, and when it is on its way. And in the other order:
// what was stored before the purge went with it.
func TestPurgedUnderACommit(t *testing.T) {
	for _, when := range []string{"before it is assigned", "before it is applied", "after it is applied"} {
		t.Run(when, func(t *testing.T) {
			w := newWorld(t)
			d := w.drive()
			d.fill(3)
			first := d.poll(onward("first", true))
			d.run("poll.read")
			response := d.poll(onward("c", true)) // waits for the job of the other poll
			d.run("poll.read")
			if len(first)+len(response) != 0 {
				t.Fatal("returned before anything is stored")
			}
			if when != "before it is assigned" {
				d.run("commit.assign")
				if a := d.responded(first); a.err != nil || w.rows.next["first"] != 3 {
					t.Fatal(a.err, w.rows.next)
				}
			}
			assigned := d.take("commit.assign")
			if when == "after it is applied" {
				d.step(assigned.run(t.Context(), d.tools()).on)
				if a := d.responded(response); a.err != nil || w.rows.next["c"] != 3 {
					t.Fatal(a.err, w.rows.next)
				}
			}
			d.fence()
			now := w.renew(d)
			now.fill(5)
			if when != "after it is applied" {
				d.step(assigned.run(t.Context(), d.tools()).on)
				wantKind(t, d.responded(response).err, tiers.HistoryChanged)
			}
			if len(d.jobs) != 0 || len(w.rows.next) != 0 {
				t.Fatalf("jobs %v, stored %v", d.points(), w.rows.next)
			}
			wantOffsets(t, now.polled(onward("c", true)), 0, 5)
			now.end()
		})
	}
}

// TestH6_TheControlPlaneComparesToo: the row has a new history that the loop has not seen yet. The
// loop accepts the poll, and the control database rejects the commit.
func TestH6_TheControlPlaneComparesToo(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	response := d.poll(onward("c", true))
	w.rows.gen++
	d.run("poll.read")
	d.run("commit.assign")
	a := d.responded(response)
	wantKind(t, a.err, tiers.StaleFence)
	if len(a.result.Records) != 0 || len(w.rows.next) != 0 || len(d.s.poller.calls) != 0 {
		t.Fatalf("%+v, stored %v", a.result, w.rows.next)
	}
	d.end()
}

// TestAPlaceComesBack: there is capacity for one consumer. The history ends during a new
// consumer's poll, and the next consumer gets the reservation.
func TestAPlaceComesBack(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.s.poller.known.Limit = 1
	d.fill(3)
	stale := d.poll(onward("c1", true))
	wantKind(t, d.responded(d.poll(onward("c2", true))).err, tiers.Busy)
	d.step(func(s *state) { s.history++ })
	d.run("poll.read")
	d.wantRejected(w, stale, tiers.HistoryChanged)
	wantOffsets(t, d.polled(onward("c2", true)), 0, 3)
	wantOffsets(t, d.polled(onward("c3", true)), 0, 3) // c2 rests
	if d.s.poller.known.Len() != 1 || w.rows.next["c2"] != 3 {
		t.Fatalf("%+v, stored %v", d.s.poller.known, w.rows.next)
	}
	d.end()
}

// TestH2_EachToken: whatever of the log was replaced under a poll, its offsets exist
// still, and it counts as stale (H4). That holds for the read, for progress that is
// to be stored, and for records that wait for that.
func TestH2_EachToken(t *testing.T) {
	for name, replace := range map[string]func(*state){
		"history":     func(s *state) { s.history++ },
		"incarnation": func(s *state) { s.incarnation++ },
		"epoch":       func(s *state) { s.id.Epoch++ },
	} {
		for _, at := range []string{"poll.read", "commit.assign"} {
			t.Run(name+" at "+at, func(t *testing.T) {
				w := newWorld(t)
				d := w.drive()
				d.fill(3)
				stores := at == "commit.assign"
				response := d.poll(onward("c", stores))
				if stores {
					d.run("poll.read")
				}
				d.step(replace)
				d.run(at)
				wantKind(t, d.responded(response).err, tiers.HistoryChanged)
				if len(d.jobs) != 0 {
					t.Fatalf("jobs %v", d.points())
				}
				d.end()
			})
		}
	}
}

// TestH1_AWaitingReadIsAsOldAsItsPoll: a queued poll belongs to the history in which it was
// requested, not the one in which it reads.
func TestH1_AWaitingReadIsAsOldAsItsPoll(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	var replies []<-chan pollResponse
	for i := range maxReads + 2 {
		replies = append(replies, d.poll(onward(fmt.Sprint("c", i), true)))
	}
	d.step(func(s *state) { s.history++ })
	d.runAll()
	for _, response := range replies {
		wantKind(t, d.responded(response).err, tiers.HistoryChanged)
	}
	if len(w.rows.next) != 0 {
		t.Fatalf("stored %v", w.rows.next)
	}
	d.end()
}

// TestH6_Reassigned: progress that was accepted while a job stored other progress is
// held against the history when its own job is made.
func TestH6_Reassigned(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	first, second := d.poll(onward("c1", true)), d.poll(onward("c2", true))
	d.run("poll.read")
	d.run("poll.read")
	d.step(func(s *state) { s.history++ })
	d.run("commit.assign")
	for _, response := range []<-chan pollResponse{first, second} {
		wantKind(t, d.responded(response).err, tiers.HistoryChanged)
	}
	if _, stored := w.rows.next["c2"]; stored || len(d.jobs) != 0 {
		t.Fatalf("stored %v, jobs %v", w.rows.next, d.points())
	}
	d.end()
}

// TestH3_StoredIsGiven: the disk fails while a poll's offset is being committed. Its records are
// still returned, because the next poll continues after them.
func TestH3_StoredIsGiven(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	response := d.poll(onward("c", true))
	d.run("poll.read")
	d.step(func(s *state) { s.failed = tiers.E(tiers.StorageFailed, "sync", s.place, "the disk returned EIO") })
	d.run("commit.assign")
	a := d.responded(response)
	if a.err != nil || w.rows.next["c"] != 3 {
		t.Fatalf("%v, stored %v", a.err, w.rows.next)
	}
	wantOffsets(t, a.result, 0, 3)
	wantKind(t, d.responded(d.poll(onward("c", true))).err, tiers.StorageFailed)
	d.end()
}
