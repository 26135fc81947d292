package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/selection"
)

// valueErase selects the value "secret". A value that begins with a question mark is undecodable.
type valueErase struct {
	Erased
	tally    selection.Tally
	stored   []selection.KeyHash
	storeErr error
	readErr  error  // of the sets
	largest  int    // of the calls of Append
	open     int    // sets
	failAt   string // a value whose second verdict is not available
	seen     bool
}

func (r *cleanRig) eraseValues(compacted bool) *valueErase {
	e := &valueErase{EraseBound: r.eraseBound().EraseBound}
	e.Records = &selection.Records{
		NewJudge: func(context.Context) selection.Judge { return e.judge },
		Report:   func(t selection.Tally) { e.tally = t },
	}
	if compacted {
		e.Records.Survivors = e
	}
	return e
}

func (e *valueErase) judge(r *batch.Record) (selection.Verdict, error) {
	value := string(r.Value)
	if value == e.failAt && value != "" {
		if e.seen = !e.seen; !e.seen {
			return selection.Lacks, errors.New("no registry")
		}
	}
	switch {
	case value == "secret":
		return selection.Matches, nil
	case strings.HasPrefix(value, "?"):
		return selection.Undecodable, errors.New("malformed")
	}
	return selection.Differs, nil
}

func (e *valueErase) Load(context.Context) (selection.KeySet, error) {
	if e.stored == nil {
		return nil, nil
	}
	e.open++
	return &keyList{e, e.stored}, nil
}

func (e *valueErase) New() selection.KeyBuilder {
	e.open++
	return &keyList{e: e}
}

type keyList struct {
	e      *valueErase
	hashes []selection.KeyHash
}

func (l *keyList) Close()                          { l.e.open-- }
func (*keyList) Hash(key []byte) selection.KeyHash { return selection.HashKey(key) }

func (l *keyList) Has(key []byte) (bool, error) {
	return slices.Contains(l.hashes, l.Hash(key)), l.e.readErr
}

func (l *keyList) Append(hashes []selection.KeyHash) error {
	l.hashes, l.e.largest = append(l.hashes, hashes...), max(l.e.largest, len(hashes))
	if !slices.IsSortedFunc(l.hashes, func(a, b selection.KeyHash) int { return bytes.Compare(a[:], b[:]) }) {
		return errors.New("out of order")
	}
	return nil
}

func (l *keyList) Store(context.Context) error {
	if l.e.storeErr == nil {
		l.e.stored = l.hashes
	}
	return l.e.storeErr
}

func (e *valueErase) wantTally(r *cleanRig, want string) {
	r.t.Helper()
	if got := fmt.Sprint(e.tally.Matched, e.tally.Others, e.tally.Undecodable, e.tally.Offsets); got != want {
		r.t.Errorf("the counts are %s, want %s", got, want)
	}
}

func TestK17EraseOfASurvivorExposesNoOlderValue(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.write("a=old b=old c=secret d=? e=old | a=secret b=secret c=new d=secret _=secret | b=new |")
		r.abortedWrite("e=secret")
		e := r.eraseValues(true)
		_, err := r.o.CountErased(r.t.Context(), e.Erased)
		r.must(err)
		e.wantTally(r, "6 2 0 []")
		r.write("a=later")
		e.storeErr = errors.New("no bucket")
		if _, err := r.o.EraseKeys(r.t.Context(), e.Erased); !errors.Is(err, e.storeErr) || e.tally.Matched > 0 {
			r.t.Errorf("%d records were removed before the keys were stored: %v", e.tally.Matched, err)
		}
		e.storeErr, e.readErr = nil, errors.New("no disk")
		if _, err := r.o.EraseKeys(r.t.Context(), e.Erased); !errors.Is(err, e.readErr) || e.tally.Matched > 0 {
			r.t.Errorf("%d records were removed although the keys were unreadable: %v", e.tally.Matched, err)
		}
		e.readErr = nil
		r.erase(e.Erased)
		e.wantTally(r, "6 2 0 []")
		r.wantValues("1:old 4:old 7:new 10:new 13:later")
	})
}

// The survivor precedes a record that it outranks, so the second attempt no longer finds it.
func TestK17ResumedEraseRemembersTheSurvivors(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.config.Compaction.ByTimestamp = true
		r.restart()
		r.write("a=secret@9 b=best@9 | c=?@1 a=outranked@5 b=secret@5 |")
		e := r.eraseValues(true)
		e.failAt = "?"
		if n, err := r.o.EraseKeys(r.t.Context(), e.Erased); n != 1 || err == nil {
			r.t.Fatalf("the first attempt removed %d records: %v", n, err)
		}
		e.failAt = ""
		r.restart()
		r.erase(e.Erased)
		r.wantValues("1:best 2:?")
	})
}

func TestK18UndecodableRecordsStayOnlyInTheLog(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.config.Compaction = Compaction{}
		r.restart()
		r.write("a=?secret b=1 | a=? b=? c=1 d=? |")
		_, err := r.o.DeleteRecords(r.t.Context(), 1)
		r.must(err)
		var orphan string
		for row := range r.o.latest().Index.All() {
			data, _ := r.bucket.Bytes(remote.SegmentKey(row))
			row.ID[0] ^= 0xff
			orphan = remote.SegmentKey(row)
			_, err := r.bucket.Put(r.t.Context(), orphan, remote.BytesBody(data), remote.PutOptions{})
			r.must(err)
		}
		e := r.eraseValues(false)
		r.erase(e.Erased)
		e.wantTally(r, "0 0 3 [{2 4} {5 6}]")
		r.wantValues("1:1 2:? 3:? 4:1 5:?")
		if _, ok := r.bucket.Bytes(orphan); ok {
			r.t.Error("an orphan with an undecodable record remains")
		}
	})
}

// A rewrite is in the bucket before it serves the log, and it has the undecodable records that stay.
func TestK18EraseSparesARewriteInProgress(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write("a=? b=1 b=2 |")
		e, scanned := r.eraseValues(true), map[tiers.SegmentID]tiers.Offset{}
		_, err := r.o.EraseKeys(r.t.Context(), e.Erased)
		r.must(errors.Join(err, r.o.DropErasedObjects(r.t.Context(), e.Erased, scanned)))
		hold, done := make(chan struct{}), make(chan error)
		r.bucket.Add(memory.Fault{Ops: memory.OpStat, Key: remote.TopicsPrefix, Hold: hold})
		go func() { _, err := r.o.Compact(r.t.Context()); done <- err }()
		synctest.Wait()
		wantKind(r.t, r.o.DropErasedObjects(r.t.Context(), e.Erased, scanned), tiers.OffsetNotAvailable)
		time.Sleep(time.Second)
		close(hold)
		r.must(<-done)
		// The segment that the pass has replaced has only what the request chose to keep.
		r.must(r.o.DropErasedObjects(r.t.Context(), e.Erased, scanned))
		time.Sleep(10 * time.Minute)
		r.restart()
		r.wantValues("0:? 2:2")
	})
}

func TestSearchSeesTheRecordsBelowTheLogStart(t *testing.T) {
	for _, trim := range []tiers.Offset{1, 3, 4} { // within a batch, between two, everything
		onEveryTier(t, func(r *cleanRig) {
			r.config.Compaction, r.config.Retention.Delay = Compaction{}, time.Hour
			r.restart()
			r.write("a=secret,b=1 c=1 d=1 |")
			_, err := r.o.DeleteRecords(r.t.Context(), trim)
			r.must(err)
			e, seen, want := r.eraseValues(false), "", "abcd"
			if trim == 4 && !r.config.Remote { // the trim has deleted the only copy
				want = ""
			}
			e.Records.Observe = func(rec *batch.Record, _ bool) error { seen += string(rec.Key); return nil }
			if n, err := r.o.CountErased(r.t.Context(), e.Erased); n != 0 || seen != want || err != nil {
				r.t.Errorf("after a trim to %d, %d records match, and the search saw %q: %v", trim, n, seen, err)
			}
		})
	}
}

func TestSurvivorsShareTheMemoryOfTheKeyMaps(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		const keys, budget = 60, 1 << 10
		r.o.deps.Cleaner.MapBytes = budget
		for i := range keys {
			r.write(fmt.Sprintf("a%d=old,a%[1]d=secret,b%[1]d=secret,b%[1]d=new", i))
		}
		e := r.eraseValues(true)
		release, err := r.o.cleanerQueue.NewJob("other", jobs.Erase).Reserve(r.t.Context(), jobs.Memory, budget, budget)
		r.must(err)
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		if _, err := r.o.CountErased(ctx, e.Erased); !errors.Is(err, context.DeadlineExceeded) {
			r.t.Errorf("the count did not wait for memory: %v", err)
		}
		release()
		r.erase(e.Erased)
		e.wantTally(r, "120 60 0 []")
		if len(e.stored) != keys || e.largest > budget/96 || e.open != 0 {
			r.t.Errorf("%d keys were stored, up to %d at once, and %d sets are open", len(e.stored), e.largest, e.open)
		}
	})
}
