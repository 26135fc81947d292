package simulation

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/batch"
)

// served returns records as a fetch does, at consecutive offsets.
func served(from int64, records ...*record) map[int64]batch.Record {
	got := map[int64]batch.Record{}
	for i, r := range records {
		got[from+int64(i)] = batch.Record{
			Key: []byte(r.key), Value: r.value, Timestamp: r.sentAt.UnixMilli(),
			Headers: []batch.RecordHeader{{Key: "id", Value: []byte(strconv.Itoa(r.id))}},
		}
	}
	return got
}

// TestChecker shows that the checker can fail, and that a permitted loss excuses only its range. In
// each case, a compacted log has acknowledged a value, its tombstone and a record of another key.
func TestChecker(t *testing.T) {
	for want, history := range map[string]func(p *partition, r []*record){
		"": func(p *partition, r []*record) {
			p.mayLose(2, noEnd, "")
			p.resume()
			p.fetched(p.view(), 0, 3, served(1, r[1], p.newRecord(p.view(), "new", false)))
		},
		"a fetch skipped offset 1": func(p *partition, _ []*record) {
			p.mayLose(2, noEnd, "")
			p.resume()
			p.fetched(p.view(), 1, 2, nil)
		},
		"names two records":       func(p *partition, r []*record) { p.fetched(p.view(), 0, 1, served(0, r[2])) },
		"before that at offset 2": func(p *partition, r []*record) { p.fetched(p.view(), 3, 4, served(3, r[2])) },
		"has changed": func(p *partition, r []*record) {
			p.fetched(p.view(), 0, 1, served(0, &record{key: r[0].key, value: []byte("other"), sentAt: r[0].sentAt}))
		},
		"has passed its offset 1": func(p *partition, _ []*record) { p.startsAt(p.view(), 2) },
		"fell from 1 to 0": func(p *partition, _ []*record) {
			p.startsAt(p.view(), 1)
			p.startsAt(p.view(), 0)
		},
		"the log ends at 2": func(p *partition, _ []*record) { p.endsAt(p.view(), 2) },
		"was out of range":  func(p *partition, _ []*record) { p.outOfRange(p.view(), 3, 0) },
		"although the newer": func(p *partition, r []*record) {
			time.Sleep(tombstoneAge)
			p.fetched(p.view(), 0, 2, nil)
			time.Sleep(time.Millisecond)
			p.fetched(p.view(), 0, 1, served(0, r[0]))
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t.Context(), 1)
			p := newPartition(w, &topic{name: "t", settings: compaction("false")}, 0)
			before := p.view()
			r := []*record{
				p.newRecord(before, "a", false), p.newRecord(before, "a", true), p.newRecord(before, "b", false),
			}
			p.acknowledged(before, r, 0)
			history(p, r)
			if got := context.Cause(w.ctx); (got == nil) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("want %q, got %v", want, got)
			}
		})
	}
}

func TestPowerFailureDoesNotUndoTheReturnOfADataDirectory(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		w.stopNodes(a)
		for range 40 {
			renameDataDirectory(w, a)()
			powerFailure(w, a)()
			checked(a.currentDisk().Stat(a.config().DataDir))(w)
		}
	})
}
