package control

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestClaimShowsWhetherABucketContinuesACopy(t *testing.T) {
	starts := 0
	restart := func(b remote.Bucket, times int, after int64) (rec ClaimRecord) {
		for range times {
			starts++
			o := ClaimOptions{Cluster: "c", Instance: strconv.Itoa(starts), Now: time.Now, After: after}
			c, err := AcquireClaim(t.Context(), b, o)
			if err != nil {
				t.Fatal(err)
			}
			rec = c.rec
		}
		return rec
	}
	with := func(b *memory.Bucket, keys ...string) *memory.Bucket {
		b = b.Clone()
		for _, key := range keys {
			if _, err := b.Put(t.Context(), key, remote.BytesBody([]byte("x")), remote.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		return b
	}
	first := memory.New()
	restart(first, 1, 0)
	second := first.Clone()
	was := restart(second, 1, 0)
	change, snapshot := changeKey(8, 2), snapshotName{generation: 2, rev: 7, seq: 4}.key()
	copied := with(second, change, snapshot)
	if got, want := restart(copied.Clone(), 1, 0).Earlier, "1:6b86b273:0:0 2:d4735e3a:8:5"; got != want {
		t.Errorf("the stored history is %q, want %q", got, want)
	}
	for name, c := range map[string]struct {
		claim    ClaimRecord
		diverges bool
	}{
		"same holder":        {was, false},
		"restarted":          {restart(copied.Clone(), 3, 0), false},
		"pruned":             {restart(with(second, snapshotName{generation: 2, rev: 8, seq: 9}.key()), 1, 0), false},
		"beyond the history": {restart(copied.Clone(), compare.KeptEntries+5, 0), false},
		"lost a change":      {restart(with(second, snapshot), compare.KeptEntries, 0), true},
		"lost a snapshot":    {restart(with(second, change), 1, 0), true},
		"same generation":    {restart(first.Clone(), 1, 0), true},
		"another instance":   {restart(with(first, change, snapshot), 2, 0), true},
		"skipped generation": {restart(first.Clone(), 1, 5), true},
	} {
		if got, err := c.claim.DivergesFrom(t.Context(), copied, was); err != nil || got != c.diverges {
			t.Errorf("%s: diverges: %t, %v", name, got, err)
		}
		if n := len(strings.Fields(c.claim.Earlier)); n > compare.KeptEntries {
			t.Errorf("%s: the claim has %d earlier holders", name, n)
		}
	}
}
