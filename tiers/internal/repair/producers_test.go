package repair

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The leader's disk ends inside a lost segment, before a transaction begins.
func TestRepairedSegmentGetsTheProducersAtItsEnd(t *testing.T) {
	leader := newHost(t, 0, data(0, noProducer, "a"))
	follower := newHost(t, 0, data(0, noProducer, "a"), data(1, 7, "open"))
	p := &Pass{Cache: remote.NewCache(leader.bucket, remote.CacheOptions{}), Replicas: []Source{follower.disk()}}
	snapshot := p.producersAt(t.Context(), leader.view(), tiers.RemoteSegment{End: 2, Epochs: leader.lineage})
	if open := checked(local.LoadProducers("", snapshot, time.Time{})).Open(); len(open) != 1 || open[0].OpenFrom != 1 {
		t.Errorf("the open transactions are %+v, want one from offset 1", open)
	}
}

// The replica's disk supplies the records, but no copy has a snapshot at their end.
func TestRepairReplaysTheProducersThatNoCopyHas(t *testing.T) {
	disk := newHost(t, 0, data(0, 7, "committed"), marker(1, true), data(2, 7, "open")).disk()
	replica := func(ctx context.Context, want local.Range) (Page, error) {
		page, err := disk(ctx, want)
		page.Producers = nil
		return page, err
	}
	leader := newHost(t, 5)
	p := &Pass{Cache: remote.NewCache(leader.bucket, remote.CacheOptions{}), Replicas: []Source{replica}}
	v, row := leader.view(), tiers.RemoteSegment{End: 3, Epochs: leader.lineage}
	snapshot := checked(p.producersAfter(t.Context(), v, row, absent(v, local.Range{To: 3}, replica)))
	if open := checked(local.LoadProducers("", snapshot, time.Time{})).Open(); len(open) != 1 || open[0].OpenFrom != 2 {
		t.Errorf("the open transactions are %+v, want one from offset 2", open)
	}
}

// A follower writes an empty batch for offsets that its leader has compacted away.
func TestReplayInsideASegmentKeepsATransactionAcrossAnEmptyBatch(t *testing.T) {
	leader := newHost(t, 5)
	leader.put(t.Context(), tiers.RemoteSegment{End: 5},
		data(0, 7, "first"), batch.Gap(1, 3, 1), data(3, 8, "other"), marker(4, false))
	p := &Pass{Cache: remote.NewCache(leader.bucket, remote.CacheOptions{})}
	open := checked(p.openTxns(leader.view()).ProducersAt(t.Context(), 4)).Undecided()
	if len(open) != 2 || open[0].OpenFrom != 0 || open[1].OpenFrom != 3 {
		t.Errorf("the open transactions are %+v, want those from offsets 0 and 3", open)
	}
}
