package diskgate

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func writable() error { return nil }

// start begins a write, and returns a function that reports whether it has been admitted.
func start(t *testing.T, g *Gate, n int, stop <-chan struct{}) (admitted func() bool) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		if g.Admit(t.Context(), n, stop) == nil {
			close(done)
		}
	}()
	synctest.Wait()
	return func() bool {
		synctest.Wait()
		select {
		case <-done:
			return true
		default:
			return false
		}
	}
}

func TestWritesWaitInOrderForCredit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := New(writable)
		g.Grant(Grant{Credit: 10})
		large, second, third := start(t, g, 100, nil), start(t, g, 10, nil), start(t, g, 1, nil)
		if !large() || second() || len(g.Low()) != 1 {
			t.Fatal("only the first write has credit, and the gate must ask for more")
		}
		g.Grant(Grant{Finished: g.Status().Finished, Credit: 10})
		if second() {
			t.Fatal("an unfinished write did not count against the next credit")
		}
		g.Done(100)
		g.Grant(Grant{Finished: g.Status().Finished, Credit: 10})
		if !second() || third() {
			t.Fatal("the credit covers exactly the oldest write")
		}
		g.Grant(Grant{Open: true})
		if !third() {
			t.Fatal("a write waits at an open gate")
		}
	})
}

func TestWaitEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := New(func() error { return errors.New("full") })
		g.Grant(Grant{Credit: 10, Reason: "slow uploads"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := g.Admit(ctx, 1, nil); err == nil || !strings.Contains(err.Error(), "slow uploads") {
			t.Errorf("a write to a disk that has become full must wait for a measurement: %v", err)
		}
		stop := make(chan struct{})
		admitted := start(t, g, 1, stop)
		close(stop)
		if !admitted() || g.Status() != (Status{Waited: time.Second}) {
			t.Errorf("%+v", g.Status())
		}
	})
}

func TestFollowersAndOverdueWritesShareTheReserve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g, began := New(writable), time.Now()
		follow := func(n int) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			return g.AdmitReplica(ctx, n, time.Now()) == nil
		}
		g.Grant(Grant{Reserve: 80})
		first, second := start(t, g, 20, nil), start(t, g, 30, nil)
		if first() || !follow(40) || follow(1) || g.Piece(100) != 40 {
			t.Fatal("a follower gets exactly half of the reserve, and a producer none")
		}
		time.Sleep(maxPatience)
		g.Grant(Grant{Reserve: 80})
		if !first() || second() {
			t.Fatal("overdue writes get exactly three quarters of the reserve")
		}
		g.Grant(Grant{Finished: 25, Reserve: 80})
		if second() || follow(1) {
			t.Fatal("a follower has overtaken an overdue write")
		}

		older := make(chan error, 1)
		go func() { older <- g.AdmitReplica(t.Context(), 30, began.Add(-time.Second)) }()
		synctest.Wait()
		g.Grant(Grant{Finished: 30, Reserve: 80})
		if second() || len(older) == 0 {
			t.Fatal("a follower has lost its place in line")
		}
	})
}
