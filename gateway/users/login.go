package users

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"hash"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
)

// Mechanism is a way to show who one is, under its name in SASL.
type Mechanism string

// The mechanisms. All of them check the same keys.
const (
	Plain       Mechanism = "PLAIN"
	ScramSHA256 Mechanism = "SCRAM-SHA-256"
	ScramSHA512 Mechanism = "SCRAM-SHA-512"
)

// Mechanisms are all that there are.
func Mechanisms() []Mechanism { return []Mechanism{ScramSHA512, ScramSHA256, Plain} }

// ErrRefused is the answer to whoever has not shown who they are, whatever was wrong.
var ErrRefused = errors.New("authentication failed: the user name or the password is wrong")

// Login is one try to show who somebody is. It belongs to one goroutine.
type Login struct {
	dir       *Directory
	mechanism Mechanism
	talk      *exchange // nil: not begun, over, or PLAIN
	over      bool
	user      control.User
	who       Who
}

// Begin returns a try with a mechanism.
func (d *Directory) Begin(m Mechanism) *Login { return &Login{dir: d, mechanism: m} }

// Step takes what the client says and returns what it is told. who is not nil once it
// has shown who it is. The error is ErrRefused, or says why nobody can tell: then the
// client may try again.
func (l *Login) Step(ctx context.Context, said []byte) (answer []byte, who *Who, err error) {
	switch {
	case l.over:
		return nil, nil, ErrRefused
	case l.mechanism == Plain:
		l.over = true
		return l.plain(ctx, said)
	case l.talk == nil:
		answer, err = l.begin(ctx, string(said))
		l.over = err != nil
		return answer, nil, err
	}
	l.over = true
	h, _ := keysFor(&l.user, l.mechanism)
	text, ok := l.talk.check(string(said), h)
	if !ok {
		return nil, nil, ErrRefused
	}
	return []byte(text), &l.who, nil
}

// begin answers the first message of a SCRAM.
func (l *Login) begin(ctx context.Context, said string) ([]byte, error) {
	m, ok := parseFirst(said)
	if !ok {
		return nil, ErrRefused
	}
	if err := l.find(ctx, m.name); err != nil {
		return nil, err
	}
	_, keys := keysFor(&l.user, l.mechanism)
	l.talk = &m.x
	return []byte(l.talk.ask(m, *keys)), nil
}

// find looks the user up. A name without one gets keys that no password has, the same
// ones each time and on every node.
func (l *Login) find(ctx context.Context, name string) error {
	l.who = Who{Name: name, deleted: l.dir.deleted.Load(), checked: time.Now()}
	u, ok, err := l.dir.o.Store.User(ctx, name)
	if err != nil {
		return err
	}
	if nobody := l.dir.nobody(name); !ok {
		u = nobody
	}
	l.user, l.who.created = u, u.CreatedAt
	return nil
}

func (d *Directory) nobody(name string) control.User {
	keys := func(h func() hash.Hash, of string) control.Keys {
		return control.Keys{
			Salt: mac(h, d.secret, of+" salt "+name)[:saltSize], Iterations: iterations,
			Stored: mac(h, d.secret, of+" stored "+name), Server: mac(h, d.secret, of+" server "+name),
		}
	}
	return control.User{Name: name, SHA256: keys(sha256.New, "SHA-256"), SHA512: keys(sha512.New, "SHA-512")}
}

// plain is RFC 4616: whom to act for, which is nobody else, the name and the password.
func (l *Login) plain(ctx context.Context, said []byte) ([]byte, *Who, error) {
	parts := strings.Split(string(said), "\x00")
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] || len(parts[2]) > mostPassword {
		return nil, nil, ErrRefused
	}
	if err := l.find(ctx, parts[1]); err != nil {
		return nil, nil, err
	}
	ok, err := l.dir.holds(ctx, l.user, parts[2])
	switch {
	case err != nil:
		return nil, nil, err
	case !ok:
		return nil, nil, ErrRefused
	}
	return []byte{}, &l.who, nil
}

// holds reports whether the keys of u are of the password: those for SHA-256, or for
// SHA-512 if the user has no others. The last right one of each
// user is remembered, as a sum that is worth nothing outside of this process: many
// connections of one client cost the work of one.
func (d *Directory) holds(ctx context.Context, u control.User, password string) (bool, error) {
	h, keys := keysFor(&u, ScramSHA256)
	if !d.has(u, ScramSHA256) && d.has(u, ScramSHA512) {
		h, keys = keysFor(&u, ScramSHA512)
	}
	m := hmac.New(sha256.New, d.own[:])
	m.Write(keys.Stored)
	m.Write([]byte(password))
	sum := [32]byte(m.Sum(nil))
	d.mu.Lock()
	known := d.right[u.Name]
	d.mu.Unlock()
	if hmac.Equal(known[:], sum[:]) {
		return true, nil
	}
	if err := d.work.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer d.work.Release(1)
	salted, err := salt(h, password, *keys)
	if err != nil || !hmac.Equal(storedKey(h, salted), keys.Stored) {
		return false, err
	}
	d.mu.Lock()
	d.right[u.Name] = sum
	d.mu.Unlock()
	return true, nil
}
