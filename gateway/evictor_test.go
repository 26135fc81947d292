package gateway

import (
	"math"
	"testing"
)

// A limit that strandline doctor approves leaves the logs all 7,500 files.
func TestSegmentsGetTheFilesThatConnectionsLeave(t *testing.T) {
	for _, c := range []struct {
		files       uint64
		connections int64
		want        int
	}{{1024, 10_000, 384}, {9000, 1000, 7500}, {math.MaxUint64, 1000, math.MaxInt32 - 1500}} {
		if got := segmentFilesFor(c.files, c.connections); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
