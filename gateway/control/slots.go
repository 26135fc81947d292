package control

import (
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// SlotCount is into how many shares the groups are divided, and with them the work of
// coordinating them. It never changes: the rows of a running cluster depend on it.
const SlotCount = 64

// Slot says who coordinates a share of the groups.
type Slot struct {
	Holder tiers.NodeID
	Epoch  int64 // one more with every node that takes the slot; 0: nobody ever has
}

// Slots are all slots, by number.
type Slots [SlotCount]Slot

// SlotOf returns the slot of a group, or of a transactional id: the CRC-32C of its bytes
// modulo SlotCount.
func SlotOf(id string) int { return int(sum([]byte(id)) % SlotCount) }

// Take gives a node the slots that still are in the epoch in which it has seen them, and
// returns their numbers in order.
func (s *Slots) Take(node tiers.NodeID, seen map[int]int64) ([]int, error) {
	var taken []int
	for _, i := range slices.Sorted(maps.Keys(seen)) {
		if i < 0 || i >= SlotCount {
			return nil, tiers.E(tiers.InvalidRequest, "take slots", "", "slot %d is outside the range 0 to %d", i, SlotCount-1)
		}
		if s[i].Epoch == seen[i] {
			s[i] = Slot{node, s[i].Epoch + 1}
			taken = append(taken, i)
		}
	}
	return taken, nil
}

// CheckSlot returns nil if a session holds the slot of a group whose rows it changes.
func CheckSlot(op, group string, s Session, now Slot) error {
	if s.SlotEpoch != now.Epoch {
		return tiers.E(tiers.NotCoordinator, op, "group "+group, "coordinator slot %d moved to node %d in epoch %d, fencing epoch %d of node %d",
			SlotOf(group), now.Holder, now.Epoch, s.SlotEpoch, s.Node)
	}
	return nil
}
