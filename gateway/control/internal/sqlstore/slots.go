package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func readSlots(tx txn) (out control.Slots, err error) {
	err = tx.Query("SELECT slot, holder, epoch FROM slots", nil, func(row Row) error {
		if i := row.Int(0); i >= 0 && i < control.SlotCount {
			out[i] = control.Slot{Holder: tiers.NodeID(row.Int(1)), Epoch: row.Int(2)}
		}
		return nil
	})
	return out, err
}

// Slots returns the assignment of coordinator slots to nodes.
func (s *Store) Slots(ctx context.Context) (out control.Slots, err error) {
	err = s.read(ctx, "list group coordinator slots", func(tx txn) (err error) {
		out, err = readSlots(tx)
		return err
	})
	return out, err
}

// TakeSlots assigns coordinator slots to the session's node.
func (s *Store) TakeSlots(ctx context.Context, ses control.Session, seen map[int]int64) (out control.Slots, err error) {
	const op = "take group coordinator slots"
	err = s.write(ctx, op, func(tx txn) (err error) {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		if out, err = readSlots(tx); err != nil {
			return err
		}
		taken, err := out.Take(ses.Node, seen)
		if err != nil {
			return err
		}
		for _, i := range taken {
			if err := tx.Exec(upsert("slots", "slot", "slot, holder, epoch"), int64(i), int64(out[i].Holder), out[i].Epoch); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return control.Slots{}, err
	}
	return out, nil
}

// checkSlot validates the session against the holder of the group's coordinator slot.
func checkSlot(tx txn, op string, ses control.Session, group string) error {
	var now control.Slot
	_, err := tx.one("SELECT holder, epoch FROM slots WHERE slot = $1", []any{int64(control.SlotOf(group))}, func(row Row) error {
		now = control.Slot{Holder: tiers.NodeID(row.Int(0)), Epoch: row.Int(1)}
		return nil
	})
	if err != nil {
		return err
	}
	return control.CheckSlot(op, group, ses, now)
}

// checkCoordinator verifies that the session is current and may coordinate the group.
func checkCoordinator(tx txn, op string, ses control.Session, group string) error {
	if err := checkSession(tx, op, ses); err != nil {
		return err
	}
	return checkSlot(tx, op, ses, group)
}
