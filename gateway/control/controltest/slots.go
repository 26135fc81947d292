package controltest

import (
	"fmt"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func (b *bench) slots() control.Slots {
	b.t.Helper()
	out, err := b.Slots(b.ctx)
	b.must(err)
	return out
}

// take assigns a group's slot to a session, and returns the session with the slot's epoch.
func (b *bench) take(ses control.Session, group string) control.Session {
	b.t.Helper()
	i := control.SlotOf(group)
	now, err := b.TakeSlots(b.ctx, ses, map[int]int64{i: b.slots()[i].Epoch})
	b.must(err)
	if now[i].Holder != ses.Node {
		b.t.Fatalf("slot %d: %+v", i, now[i])
	}
	ses.SlotEpoch = now[i].Epoch
	return ses
}

func testSlots(b *bench) {
	two, _ := b.others()
	equal(b.t, "unassigned coordinator slots", b.slots(), control.Slots{})
	all := map[int]int64{}
	var want control.Slots
	for i := range want {
		all[i], want[i] = 0, control.Slot{Holder: 1, Epoch: 1}
	}
	got, err := b.TakeSlots(b.ctx, b.ses, all)
	b.must(err)
	equal(b.t, "all", got, want)
	want[5] = control.Slot{Holder: 2, Epoch: 2}
	got, err = b.TakeSlots(b.ctx, two, map[int]int64{0: 0, 5: 1, 63: 2}) // two of the slots have a newer epoch
	b.must(err)
	equal(b.t, "one", got, want)
	if b.e.Reopen != nil {
		b.Store = b.e.Reopen(b.t, b.Store)
	}
	equal(b.t, "slots", b.slots(), want)
	for _, i := range []int{-1, control.SlotCount} {
		_, err = b.TakeSlots(b.ctx, two, map[int]int64{0: 1, i: 0})
		b.rejected(err, tiers.InvalidRequest)
	}
	old := b.ses
	b.session()
	_, err = b.TakeSlots(b.ctx, old, map[int]int64{0: 1})
	b.rejected(err, tiers.StaleFence)
	equal(b.t, "slots after rejected calls", b.slots(), want)
}

// testSlotFence checks that writes are rejected from a coordinator that has lost the group's slot,
// or that uses an old epoch after regaining it. Commits by partition leaders are accepted.
func testSlotFence(b *bench) {
	two, _ := b.others()
	cs := b.committed("g")
	b.must(b.PutGroup(b.ctx, b.ses, members("g", 0)))
	other := "h"
	for control.SlotOf(other) == control.SlotOf("g") {
		other += "h"
	}
	never := b.ses
	first := b.take(b.ses, "g")
	second := b.take(two, "g")
	third := b.take(b.ses, "g")
	higher := cs[0]
	higher.Offset++
	ofOther := higher
	ofOther.Group = other
	changes := map[string]func(control.Session) error{
		"CommitOffsets": func(s control.Session) error { return b.CommitOffsets(b.ctx, s, []control.OffsetCommit{higher}) },
		"CommitOffsets later": func(s control.Session) error {
			return b.CommitOffsets(b.ctx, s, []control.OffsetCommit{raised(higher), higher})
		},
		"DeleteOffsets": func(s control.Session) error { return b.DeleteOffsets(b.ctx, s, "g", nil) },
		"ExpireOffsets": func(s control.Session) error { return b.ExpireOffsets(b.ctx, s, "g", cs) },
		"PutGroup":      func(s control.Session) error { return b.PutGroup(b.ctx, s, members("g", 2)) },
		"DeleteGroup": func(s control.Session) error {
			_, err := b.DeleteGroup(b.ctx, s, "g")
			return err
		},
	}
	for name, change := range changes {
		for _, ses := range []control.Session{never, first, second} {
			b.unchanged(fmt.Sprintf("%s by %+v", name, ses), func() { b.rejected(change(ses), tiers.NotCoordinator) })
		}
	}
	b.unchanged("offsets of two slots", func() {
		b.rejected(b.CommitOffsets(b.ctx, third, []control.OffsetCommit{higher, ofOther}), tiers.NotCoordinator)
	})
	b.must(b.CommitOffsets(b.ctx, two, []control.OffsetCommit{raised(higher)}))
	equal(b.t, "raised", b.offsets("g")[0].Offset, higher.Offset)
	b.must(b.CommitOffsets(b.ctx, never, []control.OffsetCommit{ofOther})) // no node has taken that slot
	for name, change := range changes {
		if err := change(third); err != nil {
			b.t.Errorf("%s by the holder: %v", name, err)
		}
	}
}

// raised returns c as a partition's leader commits it after a poll.
func raised(c control.OffsetCommit) control.OffsetCommit {
	c.Raise, c.Since = true, c.Offset-1
	return c
}
