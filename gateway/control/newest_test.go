package control

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func TestLastUploadOfOneMillisecondHasTheHighestOffset(t *testing.T) {
	var u uploads
	for base := range tiers.Offset(3) {
		u.add(tiers.RemoteSegment{Base: base, State: tiers.CopyFinished, CreatedAt: time.UnixMilli(1)})
	}
	if got := u.recent[0].Base; got != 2 {
		t.Errorf("the last upload begins at offset %d, want 2", got)
	}
}
