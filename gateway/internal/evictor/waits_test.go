package evictor

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
)

func TestOnlyALeaderWithoutProgressStalls(t *testing.T) {
	replicas := []replica{{tiers.PartitionID{Index: 0}, 1}, {tiers.PartitionID{Index: 1}, 1}, {leader: 2}}
	logs := make([]eviction.Log, len(replicas))
	steps := map[int]eviction.Step{}
	for i := range logs {
		logs[i].Segments, steps[i] = []eviction.Segment{{End: 1}, {End: 2}}, eviction.Step{UploadEnd: 1}
	}
	ws, began := waits{}, time.Now()
	ws.begin(replicas, logs, steps, began)
	logs[0].UploadedEnd = 1
	ws = ws.continued(replicas, logs, began.Add(stalledAfter/2))
	ws = ws.continued(replicas, logs, began.Add(stalledAfter))
	if len(ws) != 2 || logs[1].Stalled || logs[1].Waited != stalledAfter || !logs[2].Stalled {
		t.Errorf("%+v", logs)
	}
}

func TestFollowersReloadOncePerUpload(t *testing.T) {
	var r reloads
	began, silent := time.Now(), report{partition: tiers.PartitionID{Index: 1}, err: errors.New("unreachable")}
	for i, c := range []struct {
		after    time.Duration
		uploaded tiers.Offset
		want     []bool
	}{
		{0, 5, []bool{false, true}},
		{time.Second, 9, []bool{true, false}},
		{2 * time.Second, 9, []bool{false, false}},
		{blindReloadEvery, 9, []bool{false, true}},
	} {
		got := r.due([]report{{known: 5, uploaded: c.uploaded}, silent}, began.Add(c.after))
		if !slices.Equal(got, c.want) {
			t.Errorf("round %d: got %v, want %v", i, got, c.want)
		}
	}
}
