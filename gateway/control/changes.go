package control

import (
	"github.com/strandline-io/strandline/tiers"
)

// ApplyChanges updates topics with the result of Store.Changes. It replaces entries of the map, and
// modifies no topic that was in it.
func ApplyChanges(topics map[tiers.TopicID]Topic, changes []Change) {
	owned := map[tiers.TopicID]bool{}
	for _, c := range changes {
		switch {
		case c.Deleted:
			delete(topics, c.Topic.ID)
		case c.Raised == nil:
			topics[c.Topic.ID] = c.Topic
		default:
			at := c.Raised.Partition
			if t := topics[at.Topic]; int(at.Index) < len(t.Partitions) && t.Partitions[at.Index].Gen == c.Raised.Gen {
				if !owned[t.ID] {
					topics[t.ID], owned[t.ID] = t.Clone(), true
				}
				topics[t.ID].Partitions[at.Index].LogStart = c.Raised.LogStart
			}
		}
	}
}
