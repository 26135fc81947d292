package users

import (
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"hash"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// change is what a client makes of a password.
func (r *rig) change(m Mechanism, password string) Change {
	r.t.Helper()
	h := map[Mechanism]func() hash.Hash{ScramSHA256: sha256.New, ScramSHA512: sha512.New}[m]
	c := Change{Mechanism: m, Salt: []byte("salt of a client"), Iterations: control.MinIterations}
	var err error
	if c.Salted, err = salt(h, password, control.Keys{Salt: c.Salt, Iterations: c.Iterations}); err != nil {
		r.t.Fatal(err)
	}
	return c
}

// lets wants a user to get in with just these mechanisms.
func (r *rig) lets(name, password string, want ...Mechanism) {
	r.t.Helper()
	for _, m := range Mechanisms() {
		_, who, err := r.login(m, name, password)
		if (who != nil) != slices.Contains(want, m) || who == nil && !errors.Is(err, ErrRefused) {
			r.t.Errorf("%s as %s with %q: %v, %v", m, name, password, who, err)
		}
	}
}

// TestKeysOfOneMechanism allow that mechanism and PLAIN. The other mechanism fails as it does for
// an unknown user.
func TestKeysOfOneMechanism(t *testing.T) {
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		r := newRig(t)
		other := map[Mechanism]Mechanism{ScramSHA256: ScramSHA512, ScramSHA512: ScramSHA256}[m]
		serverFirst := func() string {
			first, _, _ := r.login(other, "bob", "x")
			_, salt, _ := strings.Cut(string(first[0]), ",") // and the iterations
			return salt
		}
		before := serverFirst()
		if err := r.Alter(t.Context(), "bob", []Change{r.change(m, "bob's own")}); err != nil {
			t.Fatal(err)
		}
		r.lets("bob", "bob's own", m, Plain)
		r.lets("bob", "another one")
		if after := serverFirst(); after != before {
			t.Errorf("%s reveals that the user exists: %s, then %s", other, before, after)
		}
		if err := r.Alter(t.Context(), "bob", []Change{{Mechanism: other, Forget: true}}); tiers.KindOf(err) != tiers.UserNotFound {
			t.Errorf("keys that are not there: %v", err)
		}
	}
}

// TestAlterLeavesTheOtherMechanism as it was, until the last one is gone, and the user
// with it.
func TestAlterLeavesTheOtherMechanism(t *testing.T) {
	r := newRig(t)
	_, who, err := r.login(ScramSHA512, "ana", password)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Alter(t.Context(), "ana", []Change{r.change(ScramSHA256, "another one")}); err != nil {
		t.Fatal(err)
	}
	r.lets("ana", password, ScramSHA512)
	r.lets("ana", "another one", ScramSHA256, Plain)
	// Half of it is wrong: nothing happens.
	if err := r.Alter(t.Context(), "ana", []Change{{Mechanism: ScramSHA512, Forget: true}, {Mechanism: ScramSHA256}}); tiers.KindOf(err) != tiers.InvalidRequest {
		t.Errorf("keys of no bytes: %v", err)
	}
	r.lets("ana", password, ScramSHA512)
	if err := r.Alter(t.Context(), "ana", []Change{{Mechanism: ScramSHA256, Forget: true}}); err != nil {
		t.Fatal(err)
	}
	r.lets("ana", "another one")
	r.lets("ana", password, ScramSHA512, Plain)
	if u, _, err := r.store.User(t.Context(), "ana"); err != nil || !maps.Equal(r.Scrams(u), map[Mechanism]int{ScramSHA512: iterations}) {
		t.Errorf("%v, %v", r.Scrams(u), err)
	}
	if gone, err := r.Gone(t.Context(), who); err != nil || gone {
		t.Errorf("she is gone: %v, %v", gone, err)
	}
	if err := r.Alter(t.Context(), "ana", []Change{{Mechanism: ScramSHA512, Forget: true}}); err != nil {
		t.Fatal(err)
	}
	if gone, err := r.Gone(t.Context(), who); err != nil || !gone {
		t.Errorf("she is there: %v", err)
	}
	if us, err := r.List(t.Context()); err != nil || len(us) != 0 {
		t.Errorf("%v, %v", us, err)
	}
}
