package users

import (
	"errors"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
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
