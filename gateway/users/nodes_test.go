package users

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestChangesThroughAnotherNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		r := newRig(t)
		session, err := r.store.OpenSession(t.Context(), 2)
		must(err)
		other, err := Open(t.Context(), Options{Store: r.store, Session: session})
		must(err)
		_, old, err := r.login(Plain, "ana", password)
		must(err)
		must(other.SetKeys(t.Context(), r.user("ana", "battery staple")))
		if _, _, err := r.login(Plain, "ana", password); !errors.Is(err, ErrRefused) {
			t.Errorf("login with the old password: %v", err)
		}
		time.Sleep(time.Minute)
		must(other.Delete(t.Context(), "ana"))
		must(other.Create(t.Context(), r.user("ana", password)))
		_, recreated, err := r.login(Plain, "ana", password)
		must(err)
		time.Sleep(time.Second)
		for _, who := range []*Who{recreated, old} {
			if gone, err := r.Gone(t.Context(), who); err != nil || gone != (who == old) {
				t.Errorf("user created at %v: gone = %v, %v", who.created, gone, err)
			}
		}
	})
}

// overtaken is a store in which another node's change follows each separate read of a user.
type overtaken struct {
	*model.Store
	other func()
}

func (s overtaken) User(ctx context.Context, name string) (control.User, bool, error) {
	defer s.other()
	return s.Store.User(ctx, name)
}

func TestTwoNodesAlterOneUser(t *testing.T) {
	r := newRig(t)
	other := sync.OnceFunc(func() {
		if err := r.Alter(t.Context(), "ana", []Change{r.change(ScramSHA512, "second")}); err != nil {
			t.Error(err)
		}
	})
	session, _ := r.store.OpenSession(t.Context(), 2)
	node, err := Open(t.Context(), Options{Store: overtaken{r.store, other}, Session: session})
	if err == nil {
		err = node.Alter(t.Context(), "ana", []Change{r.change(ScramSHA256, "first")})
	}
	if other(); err != nil {
		t.Fatal(err)
	}
	for m, password := range map[Mechanism]string{ScramSHA256: "first", ScramSHA512: "second"} {
		if _, _, err := r.login(m, "ana", password); err != nil {
			t.Errorf("the change of %s was lost: %v", m, err)
		}
	}
}

func TestLoginWithoutTheDatabase(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		var down atomic.Bool
		r.o.Store = r.store.Through(func(ctx context.Context, op string, apply func() error) error {
			if down.Load() {
				<-ctx.Done()
				return tiers.E(tiers.TimedOut, op, "", "%w", ctx.Err())
			}
			return apply()
		})
		var version atomic.Int64
		changed := make(chan struct{})
		go r.KeepCopy(t.Context(), func() (int64, <-chan struct{}) { return version.Load(), changed })
		time.Sleep(time.Second)
		if err := r.SetKeys(t.Context(), r.user("ana", "the new one")); err != nil {
			t.Fatal(err)
		}
		r.lets("ana", password) // the copy is not used while the store answers
		time.Sleep(copyEvery)
		down.Store(true)
		r.lets("ana", "the new one", Mechanisms()...)
		r.lets("ana", password)
		r.lets("nobody", password)

		down.Store(false)
		time.Sleep(2 * copyEvery)
		if err := r.Delete(t.Context(), "ana"); err != nil {
			t.Fatal(err)
		}
		version.Add(1)
		changed <- struct{}{}
		time.Sleep(time.Millisecond) // an announced change does not wait for the next period
		down.Store(true)
		r.lets("ana", "the new one")
	})
}
