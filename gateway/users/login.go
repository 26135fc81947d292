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

// Mechanism is the name of a SASL mechanism.
type Mechanism string

// The mechanisms. All of them check the same keys.
const (
	Plain       Mechanism = "PLAIN"
	ScramSHA256 Mechanism = "SCRAM-SHA-256"
	ScramSHA512 Mechanism = "SCRAM-SHA-512"
)

// Mechanisms returns the supported mechanisms.
func Mechanisms() []Mechanism { return []Mechanism{ScramSHA512, ScramSHA256, Plain} }

// ErrRefused is returned for every failed authentication, whatever the cause.
var ErrRefused = errors.New("authentication failed: the user name or the password is wrong")

// Login is one authentication attempt. It is not safe for concurrent use.
type Login struct {
	dir       *Directory
	mechanism Mechanism
	talk      *exchange // nil before and after a SCRAM exchange, and for PLAIN
	over      bool
	user      control.User
	who       Who
}

// Begin starts an authentication attempt.
func (d *Directory) Begin(m Mechanism) *Login { return &Login{dir: d, mechanism: m} }

// Step processes a client message and returns the reply. who is non-nil once the client is
// authenticated. An error other than ErrRefused means that the credentials could not be checked,
// and the client may retry.
func (l *Login) Step(ctx context.Context, message []byte) (reply []byte, who *Who, err error) {
	switch {
	case l.over:
		return nil, nil, ErrRefused
	case l.mechanism == Plain:
		l.over = true
		return l.plain(ctx, message)
	case l.talk == nil:
		reply, err = l.begin(ctx, string(message))
		l.over = err != nil
		return reply, nil, err
	}
	l.over = true
	h, _ := keysFor(&l.user, l.mechanism)
	text, ok := l.talk.check(string(message), h)
	if !ok {
		return nil, nil, ErrRefused
	}
	return []byte(text), &l.who, nil
}

// begin handles the client-first message of SCRAM.
func (l *Login) begin(ctx context.Context, message string) ([]byte, error) {
	m, ok := parseFirst(message)
	if !ok {
		return nil, ErrRefused
	}
	if err := l.find(ctx, m.name); err != nil {
		return nil, err
	}
	_, keys := keysFor(&l.user, l.mechanism)
	l.talk = &m.x
	return []byte(l.talk.challenge(m, *keys)), nil
}

// find looks up a user. An unknown name gets decoy keys, which are the same on every node.
func (l *Login) find(ctx context.Context, name string) error {
	l.who = Who{Name: name, deleted: l.dir.deleted.Load(), checked: time.Now()}
	u, ok, err := l.dir.lookUp(ctx, name)
	if err != nil {
		return err
	}
	if decoy := l.dir.decoy(name); !ok {
		u = decoy
	}
	l.user, l.who.created = u, u.CreatedAt
	return nil
}

func (d *Directory) decoy(name string) control.User {
	keys := func(h func() hash.Hash, of string) control.Keys {
		return control.Keys{
			Salt: mac(h, d.secret, of+" salt "+name)[:saltSize], Iterations: iterations,
			Stored: mac(h, d.secret, of+" stored "+name), Server: mac(h, d.secret, of+" server "+name),
		}
	}
	return control.User{Name: name, SHA256: keys(sha256.New, "SHA-256"), SHA512: keys(sha512.New, "SHA-512")}
}

// plain implements RFC 4616. The authorization identity must be empty or the user's own.
func (l *Login) plain(ctx context.Context, message []byte) ([]byte, *Who, error) {
	parts := strings.Split(string(message), "\x00")
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] || len(parts[2]) > maxPassword {
		return nil, nil, ErrRefused
	}
	if err := l.find(ctx, parts[1]); err != nil {
		return nil, nil, err
	}
	ok, err := l.dir.verify(ctx, l.user, parts[2])
	switch {
	case err != nil:
		return nil, nil, err
	case !ok:
		return nil, nil, ErrRefused
	}
	return []byte{}, &l.who, nil
}

// verify verifies a password against u's SHA-256 keys, or the SHA-512 keys if there are no others.
// An HMAC of the last correct password is cached, so repeated logins are cheap.
func (d *Directory) verify(ctx context.Context, u control.User, password string) (bool, error) {
	h, keys := keysFor(&u, ScramSHA256)
	if !d.has(u, ScramSHA256) && d.has(u, ScramSHA512) {
		h, keys = keysFor(&u, ScramSHA512)
	}
	m := hmac.New(sha256.New, d.cacheKey[:])
	m.Write(keys.Stored)
	m.Write([]byte(password))
	sum := [32]byte(m.Sum(nil))
	d.mu.Lock()
	known := d.verified[u.Name]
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
	d.verified[u.Name] = sum
	d.mu.Unlock()
	return true, nil
}
