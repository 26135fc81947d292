package policies

import (
	"strconv"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestInterruptedPushOfALargeDataSetIsInvisible(t *testing.T) {
	const count = 20_000 // more than a conditional write holds
	var keys strings.Builder
	for i := range count {
		keys.WriteString(strconv.Itoa(i) + "\n")
	}
	r, ctx := newRig(t), t.Context()
	r.useGate(&levelMark{})
	r.pushKeys(t, "ids")
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "named/ids/2", Skip: 1, Err: remote.ErrDenied})
	if _, err := r.PushDataSet(ctx, "ids", strings.NewReader(keys.String()), ""); err == nil {
		t.Fatal("the push succeeded without its upload")
	}
	if newest, err := r.ResolveDataSet(ctx, "ids"); newest != "ids@1" {
		t.Errorf("the newest version is %q, %v", newest, err)
	}
	if all, err := r.DataSets(ctx); len(all) != 1 {
		t.Errorf("the data sets are %v, %v", all, err)
	}
	d, err := r.PushDataSet(ctx, "ids", strings.NewReader(keys.String()), "")
	if err != nil || d.Version != 3 || d.Keys != count {
		t.Errorf("the next push: %+v, %v", d, err)
	}
}
