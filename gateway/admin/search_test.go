package admin

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// searchAll repeats a search until it is complete, and returns the offsets of its matches.
func (r *rig) searchAll(s client.Search) (offsets []int64, steps []client.Searched) {
	r.t.Helper()
	for {
		step, err := r.client.Search(r.t.Context(), "orders", 0, s)
		mustSucceed(r.t, err)
		for _, m := range step.Matches {
			offsets = append(offsets, m.Record.Offset)
		}
		if steps = append(steps, step); step.From >= step.To {
			return offsets, steps
		}
		if s.To != nil && step.From == s.From && step.To == *s.To {
			r.t.Fatalf("the search stands still at %+v", step)
		}
		s.From, s.To, s.HistoryGen = step.From, &step.To, step.HistoryGen
	}
}

// moveToBucket leaves the records of orders/0 only in the bucket.
func (r *rig) moveToBucket() {
	r.t.Helper()
	ctx := r.t.Context()
	mustSucceed(r.t, r.client.Roll(ctx, "orders", 0))
	mustSucceed(r.t, r.client.Copy(ctx, "orders", 0, true))
	changes := map[string]*string{"local.retention.bytes": new("0"), "retention.ms": new("-1")}
	mustSucceed(r.t, r.client.AlterConfigs(ctx, "orders", changes))
	for {
		mustSucceed(r.t, r.client.Retain(ctx, "orders", 0, true))
		t, err := r.client.Topic(ctx, "orders")
		if mustSucceed(r.t, err); t.Detail[0].LocalLogStart == t.Detail[0].LogEnd {
			return
		}
	}
}

// Any filter, order and step size finds what a plain scan finds, in both tiers.
func TestSearchFindsWhatAScanFinds(t *testing.T) {
	r, random := bareRig(t), rand.New(rand.NewPCG(1, 2))
	r.create("orders")
	var all []client.Record
	epoch := time.Now().UnixMilli()
	for i := range 60 {
		records := make([]client.Record, 1+random.IntN(20))
		for j := range records {
			padding := strings.Repeat(".", []int{0, 100, 30_000}[i/7%3])
			records[j] = client.Record{
				Offset: int64(len(all) + j), Timestamp: time.UnixMilli(epoch + int64(len(all)+j)),
				Key: fmt.Appendf(nil, "k%d", random.IntN(12)), Value: fmt.Appendf(nil, "%sGrün-%d", padding, random.IntN(9)),
				Headers: []client.Header{{Key: fmt.Sprint("h", random.IntN(3)), Value: fmt.Appendf(nil, "a=%d", random.IntN(3))}},
			}
		}
		_, err := r.client.ProduceTo(t.Context(), "orders", 0, records...)
		mustSucceed(t, err)
		if all = append(all, records...); i == 30 {
			r.moveToBucket()
		}
	}
	_, err := r.client.Trim(t.Context(), "orders", 0, client.Trim{To: new(client.Position(3)), Confirm: true})
	mustSucceed(t, err)
	at := func(offset int64) *client.Instant { return new(client.Instant(epoch + offset)) }
	for _, c := range []struct {
		search client.Search
		want   func(client.Record) bool
	}{
		{client.Search{}, func(client.Record) bool { return true }},
		{client.Search{Key: new("k1")}, func(r client.Record) bool { return string(r.Key) == "k1" }},
		{client.Search{Text: "GRÜN-4"}, func(r client.Record) bool { return bytes.HasSuffix(r.Value, []byte("-4")) }},
		{client.Search{Text: "A=1"}, func(r client.Record) bool { return string(r.Headers[0].Value) == "a=1" }},
		{client.Search{Header: "h2"}, func(r client.Record) bool { return r.Headers[0].Key == "h2" }},
		{client.Search{Header: "h0=a=2", KeyBase64: []byte("k3")}, func(r client.Record) bool {
			return r.Headers[0].Key == "h0" && string(r.Headers[0].Value) == "a=2" && string(r.Key) == "k3"
		}},
		{client.Search{Since: at(100), Until: at(450)}, func(r client.Record) bool { return r.Offset >= 100 && r.Offset < 450 }},
		{client.Search{From: 77, To: new(int64(401))}, func(r client.Record) bool { return r.Offset >= 77 && r.Offset < 401 }},
		{client.Search{Text: "absent"}, func(client.Record) bool { return false }},
	} {
		var want []int64
		for _, record := range all[3:] {
			if c.want(record) {
				want = append(want, record.Offset)
			}
		}
		for _, c.search.OldestFirst = range []bool{true, false} {
			for _, c.search.MaxBytes = range []int64{1, 300_000, 0} {
				c.search.Count, c.search.PreviewBytes = 5+random.IntN(40), 16
				if got, _ := r.searchAll(c.search); !slices.Equal(got, want) {
					t.Errorf("%+v found %v, want %v", c.search, got, want)
				}
			}
			slices.Reverse(want)
		}
	}
}

func TestSearchShowsTheNewestRecordsAfterALargeOne(t *testing.T) {
	r := bareRig(t)
	r.create("orders")
	for _, size := range []int{900_000, 900_000, 1, 2} {
		_, err := r.client.Produce(t.Context(), "orders", client.Record{Value: make([]byte, size)})
		mustSucceed(t, err)
	}
	offsets, steps := r.searchAll(client.Search{})
	if !slices.Equal(offsets, []int64{3, 2, 1, 0}) || len(steps) != 1 {
		t.Fatalf("offsets %v in %d steps", offsets, len(steps))
	}
	small, large := steps[0].Matches[0], steps[0].Matches[2]
	if small.Truncated || small.Record.Key != nil || !large.Truncated || large.ValueBytes != 900_000 || len(large.Record.Value) != 16<<10 {
		t.Errorf("%+v, and %d of %d bytes", small, len(large.Record.Value), large.ValueBytes)
	}
}

// Large records that precede small ones must not make a backward step overshoot its limit.
func TestSearchKeepsToItsByteLimit(t *testing.T) {
	r := bareRig(t)
	r.create("orders")
	for i := range 300 {
		records := []client.Record{{Value: make([]byte, 50_000)}}
		if i >= 200 {
			records = slices.Repeat([]client.Record{{Value: []byte("v")}}, 100)
		}
		_, err := r.client.Produce(t.Context(), "orders", records...)
		mustSucceed(t, err)
	}
	r.moveToBucket()
	for _, oldestFirst := range []bool{false, true} {
		const limit = 1 << 20
		_, steps := r.searchAll(client.Search{Text: "absent", MaxBytes: limit, OldestFirst: oldestFirst})
		total := int64(0)
		for _, step := range steps {
			if total += step.BucketBytes; step.Bytes > 2*limit || step.BucketBytes != step.Bytes {
				t.Errorf("oldest first %v: %+v", oldestFirst, step)
			}
		}
		if total < 10_000_000 || total > 30_000_000 {
			t.Errorf("oldest first %v: read %d bytes of a log of 10 MB", oldestFirst, total)
		}
	}
}

func TestSearchErrors(t *testing.T) {
	r := bareRig(t)
	r.create("orders")
	for want, s := range map[string]client.Search{
		"count is": {Count: -1}, "max_bytes is": {MaxBytes: 1 << 40}, "preview_bytes is": {PreviewBytes: 1 << 30},
		"negative": {From: -1}, "not both": {Key: new("k"), KeyBase64: []byte("k")},
		"is empty": {Since: new(client.Instant(5)), Until: new(client.Instant(5))},
	} {
		_, err := r.client.Search(t.Context(), "orders", 0, s)
		wantProblem(t, want, err, http.StatusBadRequest, want)
	}
	_, err := r.client.Search(t.Context(), "orders", 0, client.Search{HistoryGen: 7})
	wantProblem(t, "another history", err, http.StatusConflict, "purged")
}
