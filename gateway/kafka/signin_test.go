package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/testenv/bubble"
)

const password = "correct horse"

// newLocked is a rig whose clients have to authenticate. There is the user ana.
func newLocked(tb testing.TB, lim Limits) *rig {
	tb.Helper()
	r := newRig(tb, lim)
	r.at.Mechanisms = users.Mechanisms()
	r.user("ana")
	r.node.create(tb, "known", 1)
	return r
}

func (r *rig) user(name string) {
	r.t.Helper()
	u, err := users.NewUser(name, password)
	if err == nil {
		err = r.srv.users.Create(r.t.Context(), u)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func handshake(v int16, mechanism string) *kmsg.SASLHandshakeRequest {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = v, mechanism
	return req
}

func authenticate(payload string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 2, []byte(payload)
	return req
}

// plain logs in, with the right password.
func (c *client) plain(name string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if code := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, "PLAIN")).ErrorCode; code != 0 {
		c.t.Fatalf("SaslHandshake: code %d", code)
	}
	return roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate("\x00"+name+"\x00"+password))
}

// TestEveryMechanismWithAClient: franz-go logs in, and is rejected with a wrong password.
func TestEveryMechanismWithAClient(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	addr := r.listen()
	var all sync.WaitGroup
	for _, pw := range []string{password, "wrong"} {
		for _, m := range []sasl.Mechanism{
			plain.Auth{User: "ana", Pass: pw}.AsMechanism(), scram.Auth{User: "ana", Pass: pw}.AsSha256Mechanism(), scram.Auth{User: "ana", Pass: pw}.AsSha512Mechanism(),
		} {
			cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(m), kgo.RequestRetries(0))
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				defer cl.Close()
				err := cl.Ping(t.Context())
				if rejected := err != nil && strings.Contains(err.Error(), "SASL_AUTHENTICATION_FAILED"); rejected != (pw == "wrong") || !rejected && err != nil {
					t.Errorf("%s with %q: %v", m.Name(), pw, err)
				}
			})
		}
	}
	all.Wait()
	if n := counted(t, r.srv.metrics.logins.WithLabelValues("SCRAM-SHA-512", "refused")); n != 1 {
		t.Errorf("%v refused logins with SCRAM-SHA-512 are counted", n)
	}
}

// TestNothingBeforeTheLogin, except ApiVersions, which clients send first. Produced records are
// not stored.
func TestNothingBeforeTheLogin(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	for _, a := range apis() {
		if a.key == keyAPIVersions || a.key == keySASLHandshake || a.key == keySASLAuthenticate {
			continue
		}
		for _, begun := range []bool{false, true} {
			c := r.tcp()
			roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest())
			if begun {
				c.do(handshake(1, "PLAIN"))
			}
			c.send(samples(t, a.key, a.max, [16]byte{1})[0])
			c.closed()
			c.nc.Close()
		}
	}
	if n := len(r.node.log(t, "known", 0).appended); n != 0 {
		t.Errorf("%d batches of strangers were appended", n)
	}
	if n := counted(t, r.srv.metrics.protocol.WithLabelValues("sasl")); n != float64(2*(len(apis())-3)) {
		t.Errorf("%v connections were closed for it", n)
	}
	c := r.tcp()
	defer c.nc.Close()
	if code := c.plain("ana").ErrorCode; code != 0 {
		t.Errorf("login: code %d", code)
	}
	if p := c.do(produceOf(1, "known", 0, makeBatch(t, 1, 1))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Errorf("produce after the login: code %d", p.ErrorCode)
	}
}

// TestLoginOutOfOrder: steps that are not due get ILLEGAL_SASL_STATE (34), and the
// connection ends.
func TestLoginOutOfOrder(t *testing.T) {
	for name, c := range map[string]struct {
		before func(c *client)
		req    kmsg.Request
	}{
		"a second handshake":         {func(c *client) { c.do(handshake(1, "PLAIN")) }, handshake(1, "PLAIN")},
		"a handshake in the middle":  {func(c *client) { c.do(handshake(1, "SCRAM-SHA-256")); c.do(authenticate("n,,n=ana,r=x")) }, handshake(1, "PLAIN")},
		"no handshake":               {func(*client) {}, authenticate("\x00ana\x00" + password)},
		"a handshake when all is on": {func(c *client) { c.plain("ana") }, handshake(1, "PLAIN")},
		"one token too many":         {func(c *client) { c.plain("ana") }, authenticate("\x00ana\x00" + password)},
	} {
		r := newLocked(t, Limits{})
		cl := r.tcp()
		c.before(cl)
		switch resp := cl.do(c.req).(type) {
		case *kmsg.SASLHandshakeResponse:
			if resp.ErrorCode != 34 {
				t.Errorf("%s: code %d", name, resp.ErrorCode)
			}
		case *kmsg.SASLAuthenticateResponse:
			if resp.ErrorCode != 34 {
				t.Errorf("%s: code %d", name, resp.ErrorCode)
			}
		}
		cl.closed()
		r.stop()
	}
}

// TestRejectionsAreAllTheSame: an unknown user, a wrong password, a wrong proof and
// nonsense get the same bytes, a second after they came.
func TestRejectionsAreAllTheSame(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newLocked(t, Limits{})
		defer r.stop()
		var first []byte
		for name, steps := range map[string][]string{
			"unknown user, PLAIN":   {"PLAIN", "\x00eve\x00" + password},
			"wrong password, PLAIN": {"PLAIN", "\x00ana\x00wrong"},
			"nonsense, PLAIN":       {"PLAIN", "ana"},
			"unknown user, SCRAM":   {"SCRAM-SHA-256", "n,,n=eve,r=x", "c=biws,r=$,p=" + strings.Repeat("A", 43) + "="},
			"wrong proof, SCRAM":    {"SCRAM-SHA-256", "n,,n=ana,r=x", "c=biws,r=$,p=" + strings.Repeat("A", 43) + "="},
			"nonsense, SCRAM":       {"SCRAM-SHA-512", "hello"},
		} {
			c := r.pipe()
			c.do(handshake(1, steps[0]))
			var resp *kmsg.SASLAuthenticateResponse
			var began time.Time
			for _, payload := range steps[1:] {
				if resp != nil { // the nonce is the server's
					nonce, _, _ := strings.Cut(strings.TrimPrefix(string(resp.SASLAuthBytes), "r="), ",")
					payload = strings.Replace(payload, "$", nonce, 1)
				}
				began = time.Now()
				resp = roundTrip[*kmsg.SASLAuthenticateResponse](c, authenticate(payload))
			}
			if took := time.Since(began); took != rejectionDelay || resp.ErrorCode != 58 {
				t.Errorf("%s: code %d after %v", name, resp.ErrorCode, took)
			}
			if first == nil {
				first = resp.AppendTo(nil)
			}
			if b := resp.AppendTo(nil); string(b) != string(first) {
				t.Errorf("%s: %q, others %q", name, b, first)
			}
			c.closed()
		}
	})
}

// TestT2HandshakeV0: tokens without a header, as clients of Kafka 0.10 send them.
func TestT2HandshakeV0(t *testing.T) { bubble.Test(t, handshakeV0) }

func handshakeV0(t *testing.T) {
	t.Helper()
	r := newLocked(t, Limits{})
	defer r.stop()
	frame := func(s string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }
	for payload, ok := range map[string]bool{
		frame("\x00ana\x00" + password): true, frame("\x00ana\x00wrong"): false, frame(""): false, "\xff\xff\xff\xff": false, "\x00\x01\x00\x01": false,
	} {
		c := r.pipe()
		if code := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(0, "PLAIN")).ErrorCode; code != 0 {
			t.Fatalf("code %d", code)
		}
		if _, err := io.WriteString(c.nc, payload); err != nil {
			t.Fatal(err)
		}
		if !ok {
			c.closed()
			continue
		}
		if response := make([]byte, 4); errors.Join(second(io.ReadFull(c.nc, response))) != nil || string(response) != "\x00\x00\x00\x00" {
			t.Errorf("response %q", response)
		}
		roundTrip[*kmsg.MetadataResponse](c, kmsg.NewPtrMetadataRequest())
		c.nc.Close()
	}
}

func second[T any](_ T, err error) error { return err }

// TestMechanismsOfAListener: what it does not take it names.
func TestMechanismsOfAListener(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	r.at.Mechanisms = []users.Mechanism{users.ScramSHA512}
	for _, m := range []string{"PLAIN", "SCRAM-SHA-256", "GSSAPI", "", strings.Repeat("X", 3000)} {
		c := r.tcp()
		resp := roundTrip[*kmsg.SASLHandshakeResponse](c, handshake(1, m))
		if resp.ErrorCode != 33 || fmt.Sprint(resp.SupportedMechanisms) != "[SCRAM-SHA-512]" {
			t.Errorf("%.20q: code %d, %v", m, resp.ErrorCode, resp.SupportedMechanisms)
		}
		c.closed()
	}
}

// TestSessionsEnd: a client that reauthenticates in time, with the same user and mechanism, stays
// connected (KIP-368). Any other is disconnected.
func TestSessionsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newLocked(t, Limits{SessionLifetime: time.Minute})
		defer r.stop()
		r.user("bob")
		good, late := r.pipe(), r.pipe()
		for _, c := range []*client{good, late} {
			if resp := c.plain("ana"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
				t.Fatalf("code %d for %d ms", resp.ErrorCode, resp.SessionLifetimeMillis)
			}
		}
		for range 5 {
			time.Sleep(50 * time.Second)
			if code := good.plain("ana").ErrorCode; code != 0 {
				t.Fatalf("again: code %d", code)
			}
			roundTrip[*kmsg.MetadataResponse](good, kmsg.NewPtrMetadataRequest())
		}
		late.send(kmsg.NewPtrMetadataRequest())
		late.closed()
		if code := good.plain("bob").ErrorCode; code != 58 {
			t.Errorf("as another user: code %d", code)
		}
		good.closed()
		other := r.pipe()
		other.plain("ana")
		if code := roundTrip[*kmsg.SASLHandshakeResponse](other, handshake(1, "SCRAM-SHA-256")).ErrorCode; code != 33 {
			t.Errorf("in another way: code %d", code)
		}
		other.closed()
	})
}

// TestDeletedUsersAreOut with their next request; others, and those with another
// password, go on.
func TestDeletedUsersAreOut(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	r.user("bob")
	ana, bob := r.tcp(), r.tcp()
	defer bob.nc.Close()
	ana.plain("ana")
	bob.plain("bob")
	u, err := users.NewUser("bob", "battery staple")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.srv.users.SetKeys(t.Context(), u), r.srv.users.Delete(t.Context(), "ana")); err != nil {
		t.Fatal(err)
	}
	ana.send(kmsg.NewPtrMetadataRequest())
	ana.closed()
	roundTrip[*kmsg.MetadataResponse](bob, kmsg.NewPtrMetadataRequest())
}

// TestLoginWithoutAControlPlane: clients take a rejection for final, so there is none.
func TestLoginWithoutAControlPlane(t *testing.T) {
	r := newLocked(t, Limits{})
	in := r.tcp()
	defer in.nc.Close()
	in.plain("ana")
	if err := r.node.store.Close(); err != nil {
		t.Fatal(err)
	}
	c := r.tcp()
	c.do(handshake(1, "PLAIN"))
	c.send(authenticate("\x00ana\x00" + password))
	c.closed()
	roundTrip[*kmsg.MetadataResponse](in, kmsg.NewPtrMetadataRequest())
	if n := counted(t, r.srv.metrics.logins.WithLabelValues("PLAIN", "failed")); n != 1 {
		t.Errorf("%v failed logins are counted", n)
	}
	_ = r.srv.Shutdown(t.Context())
}

// TestLoginsHaveATimeLimit: the limit also applies to an active client, and the size of a login is
// limited too.
func TestLoginsHaveATimeLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newLocked(t, Limits{})
		defer r.stop()
		silent, busy, large := r.pipe(), r.pipe(), r.pipe()
		began := time.Now()
		for range 5 {
			time.Sleep(5 * time.Second)
			roundTrip[*kmsg.ApiVersionsResponse](busy, kmsg.NewPtrApiVersionsRequest())
		}
		time.Sleep(5*time.Second + time.Millisecond)
		synctest.Wait()
		if _, err := busy.nc.Write([]byte{0}); err == nil {
			t.Errorf("a client that sends only ApiVersions is open after %v", time.Since(began))
		}
		if _, err := silent.nc.Write([]byte{0}); err == nil {
			t.Error("a silent one is open, too")
		}
		large.nc.Close()
		large = r.pipe()
		_, _ = large.nc.Write([]byte{0, 1, 0, 1, 0, 36, 0, 2, 0, 0, 0, 1})
		large.closed()
	})
}

// FuzzSignIn sends arbitrary bytes to a SASL listener. No login succeeds, and the server neither
// panics nor leaks memory.
func FuzzSignIn(f *testing.F) {
	for _, v := range []int16{0, 1} {
		f.Add(frameOf(handshake(v, "PLAIN"), 1), frameOf(authenticate("\x00ana\x00wrong"), 2))
		f.Add(frameOf(handshake(v, "SCRAM-SHA-256"), 1), frameOf(authenticate("n,,n=ana,r=x"), 2))
	}
	f.Add(frameOf(handshake(0, "PLAIN"), 1), []byte("\x00\x00\x00\x0a\x00ana\x00wrong"))
	f.Add(frameOf(kmsg.NewPtrApiVersionsRequest(), 1), frameOf(produceOf(1, "known", 0, makeBatch(f, 1, 1)), 2))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		r := newRig(t, Limits{})
		r.at.Mechanisms = users.Mechanisms()
		r.node.create(t, "known", 1)
		here, there := net.Pipe()
		r.srv.admit(there, r.at)
		go func() { _, _ = io.Copy(io.Discard, here) }()
		_, _ = here.Write(first) // it may be closed before it took all
		_, _ = here.Write(second)
		here.Close()
		r.stop()
		r.balanced()
		if n := len(r.node.log(t, "known", 0).appended); n > 0 || strings.Contains(r.logs.String(), "panic") {
			t.Fatalf("%d batches; %s", n, r.logs)
		}
	})
}
