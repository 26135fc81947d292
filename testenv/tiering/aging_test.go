package tiering

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// agingNode has one partition that gets a record a minute. Its clock advances only when the test moves it.
type agingNode struct {
	*testenv.Node
	t       *testing.T
	began   time.Time
	minutes atomic.Int64
	records tiers.Offset
}

const minutesPerDay = 24 * 60

func (a *agingNode) now() time.Time {
	return a.began.Add(time.Duration(a.minutes.Load()) * time.Minute)
}

func (a *agingNode) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *agingNode) owner() *partition.Owner {
	a.Broker().Settle(a.t.Context())
	o, err := a.Broker().Owner("slow", 0)
	a.must(err)
	return o
}

func agingValue(o tiers.Offset) string { return fmt.Sprintf("%0100d", o) }

func (a *agingNode) liveOneDay() {
	o := a.owner()
	for range minutesPerDay {
		next := a.records
		a.records++
		a.minutes.Add(1)
		draft, err := o.Draft([]partition.Record{{Value: []byte(agingValue(next)), Timestamp: a.now().UnixMilli()}})
		a.must(err)
		_, err = draft.Append(a.t.Context())
		a.must(err)
		if next%15 == 0 { // the clock must not outrun the uploads
			a.must(o.CopyAll(a.t.Context()))
		}
	}
}

// uploaded returns the number and the size of the readable segments in the bucket.
func (a *agingNode) uploaded() (n int, bytes int64) {
	segments, err := a.owner().Segments(a.t.Context())
	a.must(err)
	for _, s := range segments {
		if s.Tier != "local" && s.Readable() {
			n, bytes = n+1, bytes+s.Bytes
		}
	}
	return n, bytes
}

func (a *agingNode) wantAllRecords() {
	for next := tiers.Offset(0); next < a.records; {
		res, err := a.owner().Poll(a.t.Context(), partition.PollRequest{
			From: partition.PollOffset, Offset: next, Count: 10_000, MaxBytes: 1 << 24,
		})
		if err != nil || len(res.Records) == 0 {
			a.t.Fatalf("no record at offset %d: %v", next, err)
		}
		for _, r := range res.Records {
			if r.Offset != next || string(r.Value) != agingValue(next) {
				a.t.Fatalf("expected offset %d, but got %d with the value %s", next, r.Offset, r.Value)
			}
			next++
		}
	}
}

// With STRANDLINE_SOAK=1, the node lives through a year instead of three days.
func TestSlowPartitionAges(t *testing.T) {
	days := 3
	if os.Getenv("STRANDLINE_SOAK") != "" {
		days = 365
	}
	a := &agingNode{t: t, began: time.Now()}
	a.began = a.began.Add(time.Date(2030, 1, 1, 20, 0, 0, 0, time.UTC).Sub(a.began)) // keeps the monotonic reading
	var err error
	a.Node, err = testenv.OpenAt(t, testenv.Config(), mem.New(), memory.New(), a.now)
	a.must(err)
	a.CreateTopic("slow", 1, map[string]string{"retention.ms": "-1"})
	for day := 1; day <= days; day++ {
		a.liveOneDay()
		await.True(t, fmt.Sprint("the merges of day ", day), func() bool {
			n, _ := a.uploaded()
			weeks := int(a.minutes.Add(1) / (7 * minutesPerDay)) // a merge may be waiting for the clock
			return n <= weeks+8+100                              // the weeks, the days of this week, and today's uploads
		})
		if day%30 == 0 {
			a.Node = a.Restart()
		}
	}
	segments, stored := a.uploaded()
	var sent int64
	for _, put := range a.Bucket.Calls(memory.OpPut, ".log") {
		sent += put.Len
	}
	t.Logf("%d segments and %d objects, and %.2f bytes uploaded for each byte stored",
		segments, len(a.Bucket.Keys(remote.TopicsPrefix)), float64(sent)/float64(stored))
	monthly := func(ops memory.Op) int { return len(a.Bucket.Calls(ops, remote.TopicsPrefix)) * 30 / days }
	t.Logf("%d writes and %d reads a month", monthly(memory.OpPut), monthly(memory.OpAny&^memory.OpPut&^memory.OpDelete))
	if sent < stored || sent > 3*stored {
		t.Errorf("uploaded %d bytes to store %d", sent, stored)
	}
	a.wantAllRecords()
	a.must(a.owner().Roll(t.Context()))
	a.must(a.owner().CopyAll(t.Context()))
	a.Node = a.Rebuild()
	a.wantAllRecords()
}
