package partition

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// producersToKeep returns the state that raising the log start to an offset removes from the bucket.
func (s *state) producersToKeep(to tiers.Offset) (none upload.Producers) {
	if !s.tiered() || s.sealed() || s.local.Producers().Len() == 0 || to < s.view.RemoteEnd {
		return none
	}
	last := upload.Gap{From: to - 1, End: to, Epoch: s.id.Epoch}.Row(tiers.RemoteSegment{Partition: s.id.ID, Gen: s.id.Gen})
	if to == s.local.LogEnd() {
		return upload.NewProducers(s.cluster, s.id.Name.Topic, last, s.local.Producers().Snapshot(), nil)
	}
	if tail, ok := plan.NewestSegment(s.index(), noLimit); ok && tail.End == to {
		return upload.NewProducers(s.cluster, s.id.Name.Topic, last, nil, &tail)
	}
	return none // the next upload has the state
}

// startWithKeptProducers adds the stored producer state to the start of a log that has no records.
func (s *state) startWithKeptProducers(o opening, start local.Start) (_ local.Start, err error) {
	if start.At == 0 || !s.tiered() {
		return start, nil
	}
	keys := []string{remote.ProducersKey(s.id.ID)}
	if tail, ok := plan.NewestSegment(s.index(), noLimit); ok && tail.End == start.At {
		keys = append(keys, remote.MetaKey(tail)) // the node may have failed before it stored the state
	}
	o.outside(func() {
		start.Producers, err = upload.LoadProducers(o.ctx, o.deps.Cache.Bucket(), keys, s.id.Gen, start.At)
	})
	if err != nil {
		return start, tiers.E(fault.ReadKind(err), "open", s.place, "read the producer state: %w", err)
	}
	return start, nil
}
