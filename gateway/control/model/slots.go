package model

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
)

// Slots returns the coordinator slot assignment.
func (s *Store) Slots(ctx context.Context) (out control.Slots, err error) {
	err = s.do(ctx, "list group coordinator slots", func() error {
		out = s.slots
		return nil
	})
	return out, err
}

// TakeSlots gives slots to the session's node.
func (s *Store) TakeSlots(ctx context.Context, ses control.Session, seen map[int]int64) (out control.Slots, err error) {
	const op = "take group coordinator slots"
	err = s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		now := s.slots
		if _, err := now.Take(ses.Node, seen); err != nil {
			return err
		}
		s.slots, out = now, now
		return nil
	})
	return out, err
}

// coordinator checks a session's node epoch and slot epoch.
func (s *Store) coordinator(op string, ses control.Session, group string) error {
	if err := s.session(op, ses); err != nil {
		return err
	}
	return control.CheckSlot(op, group, ses, s.slots[control.SlotOf(group)])
}
