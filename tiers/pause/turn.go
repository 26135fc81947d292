package pause

import (
	"context"
	"sync"
)

// Turn is a lock for work that waits on I/O. Unlike a sync.Mutex, it lets a waiter keep its deadline while
// the holder hangs. The zero value is free.
type Turn struct {
	once sync.Once
	held chan struct{}
}

// Take waits for the turn, and fails only if it is held when ctx ends.
func (t *Turn) Take(ctx context.Context) error {
	t.once.Do(func() { t.held = make(chan struct{}, 1) })
	select {
	case t.held <- struct{}{}:
		return nil
	default:
	}
	select {
	case t.held <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release ends the turn that the caller has taken.
func (t *Turn) Release() { <-t.held }
