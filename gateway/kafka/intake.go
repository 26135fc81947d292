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

// newIntake shares out n bytes, of which the largest request takes most.
func newIntake(n, most int) *intake {
	rest := max(most, n/4*3)
	return &intake{newBudget(n - rest), newBudgetFor(rest, max(rest-most, rest/4))} // beside the slow ones the largest has room
}

// charge is what one request has taken.
type charge struct {
	held []hold
	sum  int64
	end  time.Time // when what was taken of the rest must be here; zero: nothing was
}

// hold is a reservation in a budget.
type hold struct {
	budget *budget
	n      int64
	slow   bool // of the half for slow peers
}

// grow has a request that will take whole bytes in the end hold size of them. It waits
// if it must, and fails only if ctx ends.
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

// left is how long the next bytes of the request may take, if each step may take most.
func (c *charge) left(most time.Duration) time.Duration {
	if c.end.IsZero() {
		return most
	}
	return time.Until(c.end) + most
}

// free gives everything back.
func (c *charge) free() {
	for _, h := range c.held {
		h.budget.free(h.n, h.slow)
	}
	c.held = nil
}
