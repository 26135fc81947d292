package users

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// iterations makes a guess or a PLAIN login cost about 5 ms. It is the same for all users, so it
	// reveals nothing about them.
	iterations = 15_000
	saltSize   = 16
	// minPassword rejects passwords that are trivial to guess.
	minPassword = 8
	maxPassword = 1024
)

// CheckPassword checks a password's length and characters. Only ASCII is allowed, because clients
// differ in whether they normalize other characters (RFC 4013).
func CheckPassword(password string) error {
	const op = "check password"
	if n := len(password); n < minPassword || n > maxPassword {
		return tiers.E(tiers.InvalidRequest, op, "", "a password must have %d to %d characters, not %d", minPassword, maxPassword, n)
	}
	for i := range len(password) {
		if password[i] < ' ' || password[i] > '~' {
			return tiers.E(tiers.InvalidRequest, op, "", "a password must consist of printable ASCII characters; clients encode other characters inconsistently")
		}
	}
	return nil
}

// NewUser returns a user with keys for a password.
func NewUser(name, password string) (control.User, error) {
	if err := control.CheckUserName("check user", name); err != nil {
		return control.User{}, err
	}
	if err := CheckPassword(password); err != nil {
		return control.User{}, err
	}
	u := control.User{Name: name}
	var err error
	if u.SHA256, err = newKeys(sha256.New, password); err != nil {
		return control.User{}, err
	}
	u.SHA512, err = newKeys(sha512.New, password)
	return u, err
}

func newKeys(h func() hash.Hash, password string) (control.Keys, error) {
	k := control.Keys{Salt: make([]byte, saltSize), Iterations: iterations}
	_, _ = rand.Read(k.Salt) // crypto/rand.Read never returns an error
	salted, err := salt(h, password, k)
	if err != nil {
		return k, err
	}
	k.Stored, k.Server = storedKey(h, salted), mac(h, salted, "Server Key")
	return k, nil
}

// salt is the SaltedPassword of RFC 5802.
func salt(h func() hash.Hash, password string, k control.Keys) ([]byte, error) {
	out, err := pbkdf2.Key(h, password, k.Salt, k.Iterations, h().Size())
	if err != nil {
		return nil, fmt.Errorf("derive keys from password: %w", err)
	}
	return out, nil
}

func storedKey(h func() hash.Hash, salted []byte) []byte {
	sum := h()
	sum.Write(mac(h, salted, "Client Key"))
	return sum.Sum(nil)
}

func mac(h func() hash.Hash, key []byte, text string) []byte {
	m := hmac.New(h, key)
	m.Write([]byte(text))
	return m.Sum(nil)
}
