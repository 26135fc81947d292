package control

import (
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// SlotCount is the number of coordinator slots that groups hash into. Stored rows depend on it,
// so it must never change.
const SlotCount = 64

// Slot names the coordinator of the groups that hash to it.
type Slot struct {
	Holder tiers.NodeID
	Epoch  int64 // incremented on every takeover; 0 if never held
}

// Slots holds all coordinator slots, indexed by number.
type Slots [SlotCount]Slot

// SlotOf returns the slot of a group, or of a transactional id: the CRC-32C of its bytes
// modulo SlotCount.
func SlotOf(id string) int { return int(sum([]byte(id)) % SlotCount) }

// Take assigns to a node the slots whose epochs still match those it saw, and returns their
// numbers in order.
func (s *Slots) Take(node tiers.NodeID, seen map[int]int64) ([]int, error) {
	var taken []int
	for _, i := range slices.Sorted(maps.Keys(seen)) {
		if i < 0 || i >= SlotCount {
			return nil, tiers.E(tiers.InvalidRequest, "take group coordinator slots", "", "group coordinator slot %d is outside the range 0 to %d", i, SlotCount-1)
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
		return tiers.E(tiers.NotCoordinator, op, "group "+group, "the write from node %d in coordinator epoch %d is rejected: the group's coordinator moved to node %d in epoch %d (coordinator slot %d)",
			s.Node, s.SlotEpoch, now.Holder, now.Epoch, SlotOf(group))
	}
	return nil
}
