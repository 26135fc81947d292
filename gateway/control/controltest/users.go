package controltest

import (
	"bytes"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// user returns a user whose keys differ in every field.
func user(name string, seed byte) control.User {
	keys := func(size int, seed byte) control.Keys {
		return control.Keys{
			Salt: bytes.Repeat([]byte{seed}, 16), Iterations: 4096 + int(seed), Stored: bytes.Repeat([]byte{seed, 0}, size/2), Server: bytes.Repeat([]byte{0xff, seed}, size/2),
		}
	}
	return control.User{Name: name, SHA256: keys(32, seed), SHA512: keys(64, seed+100), CreatedAt: Start(), ChangedAt: Start()}
}

func testUsers(b *bench) {
	ana, bob := user("ana", 1), user("bob.b+1@example.com", 2)
	b.must(b.PutUser(b.ctx, b.ses, bob, false))
	b.must(b.PutUser(b.ctx, b.ses, ana, false))
	all, err := b.Users(b.ctx)
	b.must(err)
	equal(b.t, "users", all, []control.User{ana, bob})
	again := user("ana", 3)
	b.unchanged("a name that is taken", func() { b.rejected(b.PutUser(b.ctx, b.ses, again, false), tiers.UserExists) })
	again.CreatedAt, again.ChangedAt = Start().Add(time.Hour), Start().Add(time.Hour)
	b.must(b.PutUser(b.ctx, b.ses, again, true))
	again.CreatedAt = Start()
	got, ok, err := b.User(b.ctx, "ana")
	b.must(err)
	equal(b.t, "user with other keys", got, again)
	equal(b.t, "there is one", ok, true)
	for _, keep := range []bool{true, false} {
		b.must(control.EditUser(b.ctx, b.Store, b.ses, "cy", func(u *control.User, exists bool) (bool, error) {
			equal(b.t, "the edited user exists", exists, !keep)
			if exists {
				equal(b.t, "edited user", *u, user("cy", 4))
			}
			*u = user("cy", 4)
			return keep, nil
		}))
		_, ok, err = b.User(b.ctx, "cy")
		b.must(err)
		equal(b.t, "the edit kept the user", ok, keep)
	}
	b.must(b.DeleteUser(b.ctx, b.ses, "ana"))
	b.unchanged("a user that is gone", func() {
		b.rejected(b.DeleteUser(b.ctx, b.ses, "ana"), tiers.UserNotFound)
		b.rejected(b.PutUser(b.ctx, b.ses, ana, true), tiers.UserNotFound)
	})
	got, ok, err = b.User(b.ctx, "ana")
	b.must(err)
	equal(b.t, "user that is gone", got, control.User{})
	equal(b.t, "it is there", ok, false)
}

func testUserRejections(b *bench) {
	for name, spoil := range map[string]func(u *control.User){
		"no name":             func(u *control.User) { u.Name = "" },
		"long name":           func(u *control.User) { u.Name = strings.Repeat("u", control.MaxUserName+1) },
		"name with a space":   func(u *control.User) { u.Name = "a b" },
		"name with a comma":   func(u *control.User) { u.Name = "a,b" },
		"name of dots":        func(u *control.User) { u.Name = ".." },
		"name of two scripts": func(u *control.User) { u.Name = "аna" }, // the first letter is Cyrillic
		"short stored key":    func(u *control.User) { u.SHA256.Stored = u.SHA256.Stored[1:] },
		"short server key":    func(u *control.User) { u.SHA512.Server = u.SHA512.Server[1:] },
		"keys exchanged":      func(u *control.User) { u.SHA256, u.SHA512 = u.SHA512, u.SHA256 },
		"no salt":             func(u *control.User) { u.SHA256.Salt = nil },
		"long salt":           func(u *control.User) { u.SHA512.Salt = make([]byte, 65) },
		"few iterations":      func(u *control.User) { u.SHA256.Iterations = control.MinIterations - 1 },
		"many iterations":     func(u *control.User) { u.SHA512.Iterations = control.MaxIterations + 1 },
	} {
		u := user("ana", 1)
		spoil(&u)
		b.unchanged(name, func() { b.rejected(b.PutUser(b.ctx, b.ses, u, false), tiers.InvalidRequest) })
	}
}

// testSecret checks that the secret exists from the start, never changes and is unique to the
// store.
func testSecret(b *bench) {
	secret, err := b.Secret(b.ctx)
	b.must(err)
	if len(secret) != 32 || bytes.Equal(secret, make([]byte, 32)) {
		b.t.Fatalf("secret %x", secret)
	}
	if b.e.Reopen != nil {
		b.Store = b.e.Reopen(b.t, b.Store)
	}
	again, err := b.Secret(b.ctx)
	b.must(err)
	equal(b.t, "secret", again, secret)
	other := b.e.Open(b.t, NewOptions(2))
	st := b.dump()
	st.Secret = nil
	own, err := other.Secret(b.ctx)
	b.must(err)
	b.must(other.Load(b.ctx, st)) // a snapshot from before users existed
	kept, err := other.Secret(b.ctx)
	b.must(err)
	equal(b.t, "secret of a store that was given none", kept, own)
	if bytes.Equal(own, secret) {
		b.t.Error("two clusters have one secret")
	}
	b.must(other.Close())
}
