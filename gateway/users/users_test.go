package users

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/scram"
	"go.uber.org/goleak"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const password = "correct horse"

// rig is a directory with the user ana.
type rig struct {
	*Directory
	t     *testing.T
	store *model.Store
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, store: model.New(model.Options{})}
	ses, err := r.store.OpenSession(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if r.Directory, err = Open(t.Context(), Options{Store: r.store, Session: ses}); err != nil {
		t.Fatal(err)
	}
	if err := r.Create(t.Context(), r.user("ana", password)); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *rig) user(name, password string) control.User {
	r.t.Helper()
	u, err := NewUser(name, password)
	if err != nil {
		r.t.Fatal(err)
	}
	return u
}

// message is the responses of a login.
type message [][]byte

// login is what a client with a name and a password comes to.
func (r *rig) login(m Mechanism, name, password string) (message, *Who, error) {
	r.t.Helper()
	l := r.Begin(m)
	if m == Plain {
		reply, who, err := l.Step(r.t.Context(), []byte("\x00"+name+"\x00"+password))
		return message{reply}, who, err
	}
	auth := scram.Auth{User: name, Pass: password}
	client := auth.AsSha256Mechanism()
	if m == ScramSHA512 {
		client = auth.AsSha512Mechanism()
	}
	talk, next, err := client.Authenticate(r.t.Context(), "")
	if err != nil {
		r.t.Fatal(err)
	}
	for all := message(nil); ; {
		reply, who, err := l.Step(r.t.Context(), next)
		all = append(all, reply)
		if err != nil {
			return all, who, err
		}
		done, more, err := talk.Challenge(reply)
		if err != nil || done != (who != nil) {
			r.t.Fatalf("the client does not believe the server: %v", err)
		}
		if done {
			return all, who, nil
		}
		next = more
	}
}

// TestAllMechanismsCheckTheSameKeys: one password, one row, three ways.
func TestAllMechanismsCheckTheSameKeys(t *testing.T) {
	r := newRig(t)
	for _, m := range Mechanisms() {
		if _, who, err := r.login(m, "ana", password); err != nil || who.Name != "ana" {
			t.Errorf("%s: %v, %v", m, who, err)
		}
		for _, c := range []struct{ name, password string }{{"ana", "correct hors"}, {"bob", password}, {"a,b=c", password}, {"ANA", password}} {
			if _, who, err := r.login(m, c.name, c.password); who != nil || !errors.Is(err, ErrRefused) {
				t.Errorf("%s with %q: %v, %v", m, c, who, err)
			}
		}
	}
	if err := r.SetKeys(t.Context(), r.user("ana", "battery staple")); err != nil {
		t.Fatal(err)
	}
	for _, m := range Mechanisms() {
		if _, _, err := r.login(m, "ana", password); !errors.Is(err, ErrRefused) {
			t.Errorf("%s with the old password: %v", m, err)
		}
		if _, _, err := r.login(m, "ana", "battery staple"); err != nil {
			t.Errorf("%s with the new password: %v", m, err)
		}
	}
}

// TestUnknownUserLooksLikeAWrongPassword: the responses have the same number and form. The salt
// is stable, also on another node with the same control database.
func TestUnknownUserLooksLikeAWrongPassword(t *testing.T) {
	r := newRig(t)
	other, err := Open(t.Context(), r.o)
	if err != nil {
		t.Fatal(err)
	}
	salt := func(s message) string { return strings.Split(string(s[0]), ",")[1] }
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		known, _, err1 := r.login(m, "ana", "wrong password")
		unknown, _, err2 := r.login(m, "eve", "wrong password")
		if len(known) != len(unknown) || len(known[0]) != len(unknown[0]) || !bytes.Equal(known[1], unknown[1]) || !errors.Is(err1, ErrRefused) || !errors.Is(err2, ErrRefused) {
			t.Errorf("%s: %q with %v, but %q with %v", m, known, err1, unknown, err2)
		}
		again, _, _ := (&rig{Directory: other, t: t}).login(m, "eve", "x")
		third, _, _ := r.login(m, "eva", "x")
		if salt(again) != salt(unknown) || salt(third) == salt(unknown) || salt(known) == salt(unknown) {
			t.Errorf("%s: salts %s, %s, %s and %s", m, salt(known), salt(unknown), salt(again), salt(third))
		}
	}
	// The work is that of the iterations, and both have to queue up for it.
	if a, b := r.decoy("eve"), r.user("ana", password); a.SHA256.Iterations != b.SHA256.Iterations || a.SHA512.Iterations != b.SHA512.Iterations {
		t.Errorf("an unknown user costs %d and %d iterations, a known one %d and %d", a.SHA256.Iterations, a.SHA512.Iterations, b.SHA256.Iterations, b.SHA512.Iterations)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	defer r.busy()()
	for _, name := range []string{"ana", "eve"} {
		if _, _, err := r.Begin(Plain).Step(ctx, []byte("\x00"+name+"\x00wrong")); !errors.Is(err, context.Canceled) {
			t.Errorf("%s is rejected without work: %v", name, err)
		}
	}
}

// busy blocks all password hashing until done is called.
func (r *rig) busy() (done func()) {
	r.t.Helper()
	n := int64(max(1, runtime.GOMAXPROCS(0)-1))
	if err := r.work.Acquire(r.t.Context(), n); err != nil {
		r.t.Fatal(err)
	}
	return func() { r.work.Release(n) }
}

// TestMalformedLogin is rejected like any other, and never panics.
func TestMalformedLogin(t *testing.T) {
	r := newRig(t)
	for _, m := range Mechanisms() {
		for _, message := range []string{
			"", "\x00", "ana\x00" + password, "bob\x00ana\x00" + password, "\x00ana\x00" + password + "\x00", "\x00ana\x00" + strings.Repeat("p", 2000),
			"n,,n=ana", "n,,n=ana,r=", "p=tls-unique,,n=ana,r=x", "n,a=bob,n=ana,r=x", "n,,m=x,n=ana,r=x", "n,,n=a=na,r=x", strings.Repeat(",", 60_000),
		} {
			l := r.Begin(m)
			_, who, err := l.Step(t.Context(), []byte(message))
			if who == nil && err == nil { // a first message that will do
				_, who, err = l.Step(t.Context(), []byte(message))
			}
			if who != nil || !errors.Is(err, ErrRefused) {
				t.Errorf("%s with %.40q: %v, %v", m, message, who, err)
			}
			if _, who, err = l.Step(t.Context(), []byte("\x00ana\x00")); who != nil || !errors.Is(err, ErrRefused) {
				t.Errorf("%s, gone on after %.40q: %v, %v", m, message, who, err)
			}
		}
	}
	if _, who, err := r.Begin(Plain).Step(t.Context(), []byte("ana\x00ana\x00"+password)); err != nil || who == nil {
		t.Errorf("who acts for itself: %v", err)
	}
}

// TestUnavailableStoreRejectsNoLogin: clients treat a rejection as fatal.
func TestUnavailableStoreRejectsNoLogin(t *testing.T) {
	r := newRig(t)
	if err := r.store.Close(); err != nil {
		t.Fatal(err)
	}
	for _, m := range Mechanisms() {
		_, who, err := r.Begin(m).Step(t.Context(), []byte(map[bool]string{true: "\x00ana\x00" + password, false: "n,,n=ana,r=nonce"}[m == Plain]))
		if who != nil || tiers.KindOf(err) != tiers.Closed {
			t.Errorf("%s: %v, %v", m, who, err)
		}
	}
}

// TestManyLoginsOfOneClientCostOne, as long as its password is right.
func TestManyLoginsOfOneClientCostOne(t *testing.T) {
	r := newRig(t)
	if _, _, err := r.login(Plain, "ana", password); err != nil {
		t.Fatal(err)
	}
	defer r.busy()()
	if _, who, err := r.login(Plain, "ana", password); err != nil || who == nil {
		t.Errorf("the same password again: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, who, err := r.Begin(Plain).Step(ctx, []byte("\x00ana\x00wrong")); who != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("who left while it waited: %v, %v", who, err)
	}
}

// TestGone: a connection learns that its user was deleted, even if there is a new one.
func TestGone(t *testing.T) {
	r := newRig(t)
	r.o.Now = func() time.Time { return time.Now().Add(time.Minute) }
	if err := r.Create(t.Context(), r.user("bob", password)); err != nil {
		t.Fatal(err)
	}
	_, ana, _ := r.login(ScramSHA256, "ana", password)
	_, bob, _ := r.login(Plain, "bob", password)
	gone := func(w *Who, want bool) {
		t.Helper()
		if got, err := r.Gone(t.Context(), w); err != nil || got != want {
			t.Errorf("%s is gone: %v, %v", w.Name, got, err)
		}
	}
	gone(ana, false)
	if err := r.Delete(t.Context(), "ana"); err != nil {
		t.Fatal(err)
	}
	gone(ana, true)
	gone(bob, false)
	if err := r.Create(t.Context(), r.user("ana", password)); err != nil {
		t.Fatal(err)
	}
	gone(ana, true)
	_, again, _ := r.login(Plain, "ana", password)
	gone(again, false)
	if err := r.Delete(t.Context(), "ana"); tiers.KindOf(err) != tiers.Other {
		t.Error(err)
	}
	if err := r.Delete(t.Context(), "ana"); tiers.KindOf(err) != tiers.UserNotFound {
		t.Errorf("deleted twice: %v", err)
	}
}

// TestChangesAreInTheBucket before they are acknowledged, or the error reports that they are not.
func TestChangesAreInTheBucket(t *testing.T) {
	r := newRig(t)
	var published int
	var fails error
	r.o.Publish = func(context.Context) error { published++; return fails }
	for range 2 {
		for what, do := range map[string]func() error{
			"0 alter":  func() error { return r.Alter(t.Context(), "ana", []Change{r.change(ScramSHA256, "again")}) },
			"1 create": func() error { return r.Create(t.Context(), r.user(fmt.Sprint("u", published), password)) },
			"2 keys":   func() error { return r.SetKeys(t.Context(), r.user("ana", password)) },
		} {
			before := published
			if err := do(); !errors.Is(err, fails) || published != before+1 {
				t.Errorf("%s: %v, %d snapshots", what, err, published-before)
			}
		}
		fails = errors.New("no bucket")
	}
	before := published
	if err := r.Delete(t.Context(), "ana"); tiers.KindOf(err) != tiers.RemoteUnavailable || published != before+1 {
		t.Errorf("delete: %v, %d snapshots", err, published-before)
	}
}

// TestRetryReportsUnpublishedChange: a retry must not report that a user exists, or is deleted,
// while a rebuild would restore the opposite.
func TestRetryReportsUnpublishedChange(t *testing.T) {
	r := newRig(t)
	published, fails := 0, errors.New("no bucket")
	r.o.Publish = func(context.Context) error { published++; return fails }
	bob := r.user("bob", password)
	for _, want := range []tiers.Kind{tiers.RemoteUnavailable, tiers.RemoteUnavailable, tiers.UserNotFound, tiers.UserNotFound} {
		if err := r.Delete(t.Context(), "ana"); tiers.KindOf(err) != want {
			t.Errorf("delete: %v, want %v", err, want)
		}
		if published == 2 {
			fails = nil
		}
	}
	if published != 3 {
		t.Errorf("%d snapshots", published)
	}
	fails = errors.New("no bucket again")
	for _, want := range []tiers.Kind{tiers.RemoteUnavailable, tiers.RemoteUnavailable} {
		if err := r.Create(t.Context(), bob); tiers.KindOf(err) != want {
			t.Errorf("create: %v, want %v", err, want)
		}
	}
	remove := []Change{{Mechanism: ScramSHA256, Forget: true}}
	for _, want := range []tiers.Kind{tiers.RemoteUnavailable, tiers.RemoteUnavailable} {
		if err := r.Alter(t.Context(), "bob", remove); tiers.KindOf(err) != want {
			t.Errorf("alter: %v, want %v", err, want)
		}
	}
}

func TestPasswordsThatClientsDoNotAgreeOn(t *testing.T) {
	for pw, ok := range map[string]bool{
		"12345678": true, "1234567": false, "with a space": true, "Straße 12": false, "ﬁnancial": false, "~!@#$%^&*": true, "nb\u00a0space": false, "tab\tbed it": false,
		"e\u0301clair12": false, "\xff\xfe345678": false, strings.Repeat("x", 1025): false,
	} {
		if err := CheckPassword(pw); (err == nil) != ok {
			t.Errorf("%q: %v", pw, err)
		}
	}
	if _, err := NewUser("a b", password); tiers.KindOf(err) != tiers.InvalidRequest {
		t.Errorf("a name with a space: %v", err)
	}
}

// TestExampleOfRFC7677: keys and messages.
func TestExampleOfRFC7677(t *testing.T) {
	raw := func(s string) []byte {
		b, err := base64.StdEncoding.DecodeString(s)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	salted, err := salt(sha256.New, "pencil", control.Keys{Salt: raw("W22ZaJ0SNY7soEsUEjb6gQ=="), Iterations: 4096})
	if err != nil {
		t.Fatal(err)
	}
	m, ok := parseFirst("n,,n=user,r=rOprNGfwEbeRWgbNEkqO")
	if !ok || m.name != "user" {
		t.Fatalf("%+v", m)
	}
	m.x.keys = control.Keys{Stored: storedKey(sha256.New, salted), Server: mac(sha256.New, salted, "Server Key")}
	m.x.nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	m.x.serverFirst = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
	const last = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
	if v, ok := m.x.check(last, sha256.New); !ok || v != "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" {
		t.Errorf("%s, %v", v, ok)
	}
}

// TestRepeatedClientNonce: librdkafka before 2.6.1 puts its own part in front once more.
// Kafka takes it, and the proof covers it. A nonce of another login is no good.
func TestRepeatedClientNonce(t *testing.T) {
	r := newRig(t)
	u, _, err := r.store.User(t.Context(), "ana")
	if err != nil {
		t.Fatal(err)
	}
	salted, err := salt(sha256.New, password, u.SHA256)
	if err != nil {
		t.Fatal(err)
	}
	for nonce, ok := range map[string]bool{"mine$": true, "minemine$": true, "mine$x": false, "": false, "mine" + strings.Repeat("A", 26): false} {
		l := r.Begin(ScramSHA256)
		serverFirst, _, err := l.Step(t.Context(), []byte("n,,n=ana,r=mine"))
		if err != nil {
			t.Fatal(err)
		}
		message := "c=biws,r=" + strings.Replace(nonce, "$", l.talk.nonce, 1)
		proof := mac(sha256.New, storedKey(sha256.New, salted), "n=ana,r=mine,"+string(serverFirst)+","+message)
		for i, b := range mac(sha256.New, salted, "Client Key") {
			proof[i] ^= b
		}
		_, who, _ := l.Step(t.Context(), []byte(message+",p="+base64.StdEncoding.EncodeToString(proof)))
		if (who != nil) != ok {
			t.Errorf("%q: %v", nonce, who)
		}
	}
}

// FuzzStep: no mechanism accepts arbitrary input or panics.
func FuzzStep(f *testing.F) {
	store := model.New(model.Options{})
	ses, err := store.OpenSession(f.Context(), 1)
	if err != nil {
		f.Fatal(err)
	}
	d, err := Open(f.Context(), Options{Store: store, Session: ses})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(0), []byte("n,,n=ana,r=x"), []byte("c=biws,r=x,p=AAAA"))
	f.Add(uint8(1), []byte("y,a=ana,n=a=2Cna,r=x,ext=1"), []byte("c=eSws,r=x,ext=1,p=AAAA"))
	f.Add(uint8(2), []byte("\x00ana\x00pw"), []byte{})
	f.Fuzz(func(t *testing.T, m uint8, first, second []byte) {
		l := d.Begin(Mechanisms()[m%3])
		for _, message := range [][]byte{first, second, second} {
			if _, who, _ := l.Step(context.Background(), message); who != nil {
				t.Fatalf("%s let %q in", l.mechanism, message)
			}
		}
	})
}
