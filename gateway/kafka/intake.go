package kafka

import (
	"context"
	"time"
)

// Intake: a large request reserves memory as its bytes arrive. Two budgets keep partial requests
// from deadlocking. The open budget is taken incrementally and never waited for. When it is full, a
// request reserves its whole remainder from the second budget, and must then arrive by a deadline.

// intake is the memory for incoming requests.
type intake struct{ open, rest *budget }

// newIntake divides n bytes between the two budgets. most is the size of the largest request.
func newIntake(n, most int) *intake {
	rest := max(most, n/4*3)
	return &intake{newBudget(n - rest), newBudgetFor(rest, max(rest-most, rest/4))} // the largest request fits even if slow clients use their whole share
}

// charge holds the reservations of one request.
type charge struct {
	held []hold
	sum  int64
	end  time.Time // deadline for the bytes reserved from the second budget; zero if none were
}

// hold is a reservation in a budget.
type hold struct {
	budget *budget
	n      int64
	slow   bool // taken from the share of slow clients
}

// grow increases a request's reservation to size bytes, out of an eventual total of whole. It waits
// if necessary, and fails only if ctx ends.
func (i *intake) grow(ctx context.Context, c *charge, size, whole int, slow bool) error {
	more := int64(size) - c.sum
	if more <= 0 || !c.end.IsZero() {
		return nil
	}
	if i.open.try(more, slow) {
		c.add(hold{i.open, more, slow})
		return nil
	}
	more = int64(whole) - c.sum
	if slow {
		more = min(more, i.rest.most)
	}
	more = min(more, i.rest.all)
	if err := i.rest.take(ctx, more, slow); err != nil {
		return err
	}
	c.add(hold{i.rest, more, slow})
	c.end = time.Now().Add(time.Duration(float64(more) / fastRate * float64(time.Second)))
	return nil
}

func (c *charge) add(h hold) { c.held, c.sum = append(c.held, h), c.sum+h.n }

// left returns the time allowed for the request's next bytes, given a limit of most per step.
func (c *charge) left(most time.Duration) time.Duration {
	if c.end.IsZero() {
		return most
	}
	return time.Until(c.end) + most
}

// free releases all reservations.
func (c *charge) free() {
	for _, h := range c.held {
		h.budget.free(h.n, h.slow)
	}
	c.held = nil
}
