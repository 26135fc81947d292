package trash

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Pause stops the acknowledgements of histories while their last records are uploaded, so that the trash has every
// acknowledged record. It ends by itself, in case the node that asked for it fails.
type Pause struct {
	Topic     tiers.TopicID
	At        int64 // of the removal
	Histories map[int32]tiers.HistoryGen
	For       time.Duration // 0 ends the pause

	until time.Time
}

// Pause begins, extends or ends a pause on this node.
func (b *Bin) Pause(p Pause) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	next := slices.DeleteFunc(slices.Clone(*b.pauses.Load()), func(old Pause) bool {
		return old.Topic == p.Topic && old.At == p.At || old.until.Before(now)
	})
	if p.For > 0 {
		p.until = now.Add(p.For)
		next = append(next, p)
	}
	b.pauses.Store(&next)
}

// Admit implements partition.Keeper. Clients retry its error.
func (b *Bin) Admit(id tiers.PartitionID, gen tiers.HistoryGen) error {
	if t, exists := b.host.Catalog().TopicByID(id.Topic); !exists || t.Deleted() {
		return tiers.E(tiers.UnknownTopicOrPartition, "append", id.String(), "the topic was deleted")
	}
	for _, p := range *b.pauses.Load() {
		if p.Topic == id.Topic && p.Histories[id.Index] == gen && time.Now().Before(p.until) {
			return tiers.E(tiers.HistoryChanged, "append", id.String(), "the partition is being purged: try again")
		}
	}
	return nil
}
