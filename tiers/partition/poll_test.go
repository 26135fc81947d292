package partition

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// TestPollBegins: each way to begin, over both tiers, with a start in the middle of a
// batch.
func TestPollBegins(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for i := range 5 { // records 2i and 2i+1 at 1000i and 1000i+1
		d.must(build(batch.Builder{ProducerID: -1, Codec: batch.Codec(i)}, int64(1000*i), "a", "b"))
		d.roll()
	}
	d.runAll()
	d.dropLocal(6)
	d.trim(1)
	for _, c := range []struct {
		req        PollRequest
		from, next tiers.Offset
	}{
		{PollRequest{From: PollFirst, Count: 100}, 1, 10},
		{PollRequest{From: PollFirst, Count: 2}, 1, 3},
		{PollRequest{From: PollOffset, Offset: 3, Count: 4}, 3, 7},
		{PollRequest{From: PollOffset, Offset: 10, Count: 4}, 10, 10},
		{PollRequest{From: PollTime, Time: 1001, Count: 2}, 3, 5},
		{PollRequest{From: PollTime, Time: 5000, Count: 2}, 10, 10},
		{PollRequest{From: PollLast, Count: 3}, 7, 10},
		{PollRequest{From: PollLast, Count: 100}, 1, 10},
		{PollRequest{From: PollNext, Group: "new", Count: 100}, 1, 10},
	} {
		c.req.MaxBytes = 1 << 20
		got := d.polled(c.req)
		wantOffsets(t, got, c.from, c.next)
		if got.From != c.from || got.LogStart != 1 || got.End != 10 || got.Gen != 1 || got.Skipped != 0 {
			t.Errorf("%+v: %+v", c.req, got)
		}
	}
	d.end()
}

// TestPollRejects: an invalid request is rejected with a remedy.
func TestPollRejects(t *testing.T) {
	w := newWorld(t)
	o := w.open()
	o.mustAppend(t, "a")
	for want, change := range map[string]func(*PollRequest){
		"group name is required":          func(r *PollRequest) { r.Group = "" },
		"a consumer or group":             func(r *PollRequest) { r.Group, r.From, r.Commit = "", PollFirst, true },
		"record limit must be at least 1": func(r *PollRequest) { r.Count = 0 },
		"byte limit must be at least 1":   func(r *PollRequest) { r.MaxBytes = 0 },
		"offset -1 must not be negative":  func(r *PollRequest) { r.Offset = -1 },
		"timestamp -1 must not be":        func(r *PollRequest) { r.Time = -1 },
		"unknown value 5 for where":       func(r *PollRequest) { r.From = PollLast + 1 },
		"start offset 0 and end offset 1": func(r *PollRequest) { r.From, r.Offset = PollOffset, 2 },
		"the log end offset 1":            func(*PollRequest) { w.rows.next["c"] = 7 },
		"or delete the committed offset":  func(*PollRequest) { w.rows.next["c"] = 2 },
	} {
		r := onward("c", false)
		change(&r)
		_, err := o.Poll(t.Context(), r)
		if k := tiers.KindOf(err); k != tiers.InvalidRequest && k != tiers.OffsetOutOfRange || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v does not contain %q", err, want)
		}
		clear(w.rows.next)
	}
	w.close(o)
}

// TestPollRespectsLimits: the record and byte limits can end a poll within a batch. The next poll
// continues there, and the first record always fits.
func TestPollRespectsLimits(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	long := strings.Repeat("x", 100)
	d.must(many(long, long, long), many(long, strings.Repeat("y", read.FirstPiece), long), one(long))
	for _, c := range []struct {
		count, bytes int
		next         tiers.Offset
	}{{2, 1 << 20, 2}, {5, 250, 3}, {5, 250, 4}, {1, 1 << 20, 5}, {9, 1, 6}, {9, 1, 7}, {9, 1, 7}} {
		r := onward("c", true)
		r.Count, r.MaxBytes = c.count, c.bytes
		from := max(w.rows.next["c"], 0)
		wantOffsets(t, d.polled(r), from, c.next)
	}
	wantOffsets(t, d.polled(PollRequest{From: PollFirst, Count: 7, MaxBytes: 1 << 20}), 0, 7) // in more than one piece
	d.end()
}

// TestPollHidesInvisibleRecords: markers, aborted and undecided transactions.
func TestPollHidesInvisibleRecords(t *testing.T) {
	d := straddling(t) // aborted [1,4) and [6,7), open from 8 on
	res := d.polled(PollRequest{From: PollFirst, Count: 100, MaxBytes: 1 << 20})
	if got := fmt.Sprint(offsets(res)); got != "[0 2 5]" || res.Next != 8 || res.End != 8 {
		t.Fatalf("%s, next %d, end %d", got, res.Next, res.End)
	}
	d.mark(9, false) // 10
	for i := range 40 {
		d.must(txn(int32(4+i), "hidden"))
		d.mark(9, false)
	}
	d.must(one("91"))
	wantOffsets(t, d.polled(PollRequest{From: PollOffset, Offset: 10, Count: 1, MaxBytes: 1}), 91, 92)
	d.end()
}

// TestPollAfterRetention: if the committed offset was deleted, even during the read, the poll
// continues at the log start and reports the skip. An explicit offset is out of range.
func TestPollAfterRetention(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(10)
	w.rows.next["c"] = 2
	d.trim(5)
	if got := d.polled(onward("c", false)); got.Skipped != 3 {
		t.Fatalf("skipped %d", got.Skipped)
	}
	for _, readFirst := range []bool{true, false} {
		next, chosen := d.poll(onward("c", true)), d.poll(PollRequest{From: PollOffset, Offset: d.View().LogStart, Count: 9, MaxBytes: 99})
		reads := []job{d.take("poll.read"), d.take("poll.read")}
		var homes []outcome
		read := func() {
			for _, j := range reads {
				homes = append(homes, j.run(t.Context(), d.tools()))
			}
		}
		if readFirst {
			read()
		}
		start := d.trim(d.View().LogStart + 2)
		if !readFirst {
			read()
		}
		for _, h := range homes {
			d.step(h.on)
		}
		wantKind(t, d.responded(chosen).err, tiers.OffsetOutOfRange)
		d.runAll()
		a := d.responded(next)
		if a.err != nil || a.result.Skipped != int64(start-2) {
			t.Fatalf("%+v, %v", a.result, a.err)
		}
		wantOffsets(t, a.result, start, 10)
		w.rows.next["c"] = 2
	}
	d.end()
}

// TestPollsShareACommit: polls accepted during a commit are batched into the next, with each
// consumer's latest offset. No records are returned before their offset is committed.
func TestPollsShareACommit(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(4)
	startPoll := func(group string, from tiers.Offset, count int) <-chan pollResponse {
		response := d.poll(PollRequest{Group: group, From: PollOffset, Offset: from, Count: count, MaxBytes: 1 << 20, Commit: true})
		d.run("poll.read")
		return response
	}
	first := startPoll("a", 0, 1)
	later := []<-chan pollResponse{startPoll("b", 0, 3), startPoll("a", 1, 3), startPoll("b", 0, 1), startPoll("b", 0, 2)}
	if got := fmt.Sprint(d.points()); got != "[commit.assign@-1]" {
		t.Fatal(got)
	}
	d.run("commit.assign")
	wantOffsets(t, d.responded(first).result, 0, 1)
	for _, response := range later {
		if len(response) != 0 {
			t.Fatal("returned before its progress is stored")
		}
	}
	d.run("commit.assign")
	for _, response := range later {
		if a := d.responded(response); a.err != nil || len(a.result.Records) == 0 {
			t.Fatal(a)
		}
	}
	if len(d.jobs) != 0 || w.rows.next["a"] != 4 || w.rows.next["b"] != 3 {
		t.Fatalf("jobs %v, stored %v", d.points(), w.rows.next)
	}
	d.end()
}

// TestPollWithoutItsCommit: progress that cannot be stored, or read, is an error
// without records, and the next poll gives them.
func TestPollWithoutItsCommit(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	for _, op := range []string{"progress", "advance"} {
		w.rows.failNext(op, 1, false, tiers.E(tiers.StorageFailed, op, "", "no space"))
		response := d.poll(onward("c", true))
		d.runAll()
		a := d.responded(response)
		wantKind(t, a.err, tiers.StorageFailed)
		if len(a.result.Records) != 0 || len(d.s.poller.calls) != 0 {
			t.Fatalf("%+v", a.result)
		}
	}
	wantOffsets(t, d.polled(onward("c", true)), 0, 3)
	d.end()
}

// TestMovedBackStays: a consumer is rewound while it polls. The late poll does not undo the rewind.
func TestMovedBackStays(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(9)
	w.rows.next["c"] = 6
	response := d.poll(onward("c", true))
	d.run("poll.read")
	w.rows.next["c"] = 1
	d.run("commit.assign")
	wantOffsets(t, d.responded(response).result, 6, 9)
	wantOffsets(t, d.polled(onward("c", true)), 1, 9)
	d.end()
}

// TestPollCapacity: a few reads run concurrently and the others queue. Beyond the limit, polls get a
// retriable error.
func TestPollCapacity(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(1)
	var replies []<-chan pollResponse
	r := PollRequest{From: PollFirst, Count: 1, MaxBytes: 1}
	for range maxPolls {
		replies = append(replies, d.poll(r))
	}
	wantKind(t, d.responded(d.poll(r)).err, tiers.Busy)
	if len(d.jobs) != maxReads {
		t.Fatalf("%d reads at once", len(d.jobs))
	}
	for i, response := range replies {
		if len(response) != 0 {
			t.Fatalf("poll %d is returned before its turn", i)
		}
		d.run("poll.read")
		wantOffsets(t, d.responded(response).result, 0, 1)
	}
	if len(d.jobs) != 0 || d.s.poller.reading != 0 || len(d.s.poller.calls) != 0 {
		t.Fatalf("jobs %v, left %+v", d.points(), d.s.poller)
	}
	d.end()
}

// TestLastPolled: a consumer's last delivered offset is tracked, even without a commit, until it is
// cleared. Empty and older results do not change it.
func TestLastPolled(t *testing.T) {
	w := newWorld(t)
	o := w.open()
	o.mustAppend(t, "a", "b", "c")
	check := func(want tiers.Offset) {
		t.Helper()
		if got, err := o.LastPolled(t.Context(), "g"); err != nil || got != want {
			t.Fatalf("%d, %v, want %d", got, err, want)
		}
	}
	poll := func(from tiers.Offset, count int) {
		t.Helper()
		if _, err := o.Poll(t.Context(), PollRequest{Group: "g", From: PollOffset, Offset: from, Count: count, MaxBytes: 99}); err != nil {
			t.Fatal(err)
		}
	}
	check(tiers.NoOffset)
	poll(3, 1)
	check(tiers.NoOffset)
	poll(1, 1)
	check(1)
	poll(0, 1)
	check(1)
	poll(3, 1)
	check(1)
	if err := o.ForgetPolled(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	check(tiers.NoOffset)
	w.close(o)
}

// TestPollEndsWithItsCaller: a canceled poll returns no records and commits nothing. No poll waits
// for an owner that has stopped.
func TestPollEndsWithItsCaller(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*world, *Owner, context.CancelFunc)
		want tiers.Kind
	}{
		"the caller leaves": {func(_ *world, _ *Owner, leave context.CancelFunc) { leave() }, tiers.TimedOut},
		"it is closed":      {func(w *world, o *Owner, _ context.CancelFunc) { w.close(o) }, tiers.Closed},
		"it is fenced":      {func(_ *world, o *Owner, _ context.CancelFunc) { o.Fence(errors.New("replaced")) }, tiers.NotLeader},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			h := newHeld()
			o := w.openOn(h)
			o.mustAppend(t, "a")
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			outcome := make(chan error, 1)
			go func() {
				_, err := o.Poll(ctx, onward("c", true))
				outcome <- err
			}()
			read := h.reached(t, "poll.read")
			c.end(w, o, leave)
			wantKind(t, <-outcome, c.want)
			read()
			if name != "it is closed" {
				w.close(o)
			}
			if len(w.rows.next) != 0 || len(h.came) != 0 {
				t.Fatalf("stored %v, %d more jobs", w.rows.next, len(h.came))
			}
		})
	}
}

// TestPollsBesideAppends: consumers that poll while records arrive get each of them
// once and in order.
func TestPollsBesideAppends(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const records = 300
		w := newWorld(t)
		w.config.Local.SegmentBytes = 2000
		o := w.open()
		var all sync.WaitGroup
		for i := range 6 {
			all.Go(func() {
				news := make(chan struct{}, 1)
				defer o.Subscribe(news)()
				r := onward(fmt.Sprint("c", i), true)
				r.Count = 7 * (i + 1)
				for next := tiers.Offset(0); next < records; {
					res, err := o.Poll(t.Context(), r)
					if err != nil {
						t.Error(err)
						return
					}
					for _, rec := range res.Records {
						if rec.Offset != next || string(rec.Value) != fmt.Sprint(next) {
							t.Errorf("consumer %d: %d has %q, want offset %d", i, rec.Offset, rec.Value, next)
							return
						}
						next++
					}
					if len(res.Records) == 0 {
						<-news
					}
				}
			})
		}
		for i := range records {
			o.mustAppend(t, fmt.Sprint(i))
		}
		all.Wait()
		w.close(o)
		for i := range 6 {
			if got := w.rows.next[fmt.Sprint("c", i)]; got != records {
				t.Errorf("consumer %d is at %d", i, got)
			}
		}
	})
}
