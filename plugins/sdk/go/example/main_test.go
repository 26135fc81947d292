package main

// Run these tests with `go test`. The cases of `strandline policy test` check the compiled module.

import (
	"testing"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

func TestOldSegmentsExpire(t *testing.T) {
	pass := tlp.TestPass{Header: tlp.Pass{Now: 40 * day}, Segments: []tlp.Segment{
		{MaxTimestamp: 5 * day, Flags: tlp.InBucket},
		{MaxTimestamp: 35 * day, Flags: tlp.OnDisk | tlp.InBucket},
		{MaxTimestamp: 40 * day, Flags: tlp.OnDisk | tlp.Active},
	}}
	decisions, err := pass.Retain(&tieredAge{DropLocal: day, Expire: 30 * day})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []tlp.Action{tlp.Expire, tlp.DropLocal, tlp.Keep} {
		if got := decisions[i].Action; got != want {
			t.Errorf("segment %d: action %d, want %d", i, got, want)
		}
	}
}
