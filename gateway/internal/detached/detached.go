// Package detached runs operations that must outlast the requests that start them.
package detached

import (
	"context"
	"time"

	"golang.org/x/sync/singleflight"
)

// Group runs a limited number of operations, and one for each key. It is safe for concurrent use.
type Group struct {
	life    context.Context
	timeout time.Duration
	turns   chan struct{}
	running singleflight.Group
}

// NewGroup returns a Group whose operations are canceled with life, or a timeout after they were requested.
func NewGroup(life context.Context, atOnce int, timeout time.Duration) *Group {
	return &Group{life: life, timeout: timeout, turns: make(chan struct{}, atOnce)}
}

// Do starts f unless the operation with that key is running, and returns its result. If caller ends first, it
// returns unfinished, and the operation continues.
func (g *Group) Do(caller context.Context, key string, unfinished error, f func(context.Context) error) error {
	result := g.running.DoChan(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(g.life, g.timeout)
		defer cancel()
		g.turns <- struct{}{}
		defer func() { <-g.turns }()
		return nil, f(ctx)
	})
	select {
	case done := <-result:
		return done.Err
	case <-caller.Done():
		return unfinished
	}
}
