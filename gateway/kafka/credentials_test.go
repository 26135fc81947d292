package kafka

import (
	"bytes"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/gateway/users"
)

// TestCredentialsFromAClient: franz-go creates a user, who can log in with the credential's
// mechanism and with PLAIN, and then deletes the user.
func TestCredentialsFromAClient(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	addr := r.listen()
	dial := func(m sasl.Mechanism) *kgo.Client {
		t.Helper()
		cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(m), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}
	cl := dial(plain.Auth{User: "ana", Pass: password}.AsMechanism())
	defer cl.Close()
	ana := kadm.NewClient(cl)
	alter := func(del []kadm.DeleteSCRAM, put []kadm.UpsertSCRAM) error {
		t.Helper()
		done, err := ana.AlterUserSCRAMs(t.Context(), del, put)
		if err != nil {
			t.Fatal(err)
		}
		return done.Error()
	}
	if err := alter(nil, []kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "from a client"}}); err != nil {
		t.Fatal(err)
	}
	bob := scram.Auth{User: "bob", Pass: "from a client"}
	for i, m := range []sasl.Mechanism{plain.Auth{User: "bob", Pass: "from a client"}.AsMechanism(), bob.AsSha512Mechanism(), bob.AsSha256Mechanism()} {
		cl := dial(m)
		if err := cl.Ping(t.Context()); (err == nil) != (i < 2) {
			t.Errorf("bob with %s: %v", m.Name(), err)
		}
		cl.Close()
	}
	all, err := ana.DescribeUserSCRAMs(t.Context())
	if err != nil || len(all) != 2 || len(all["ana"].CredInfos) != 2 || len(all["bob"].CredInfos) != 1 || all["bob"].CredInfos[0] != (kadm.CredInfo{Mechanism: kadm.ScramSha512, Iterations: 4096}) {
		t.Errorf("%+v, %v", all, err)
	}
	gone := []kadm.DeleteSCRAM{{User: "bob", Mechanism: kadm.ScramSha512}}
	if err := alter(gone, nil); err != nil {
		t.Error(err)
	}
	if err := alter(gone, nil); !errors.Is(err, kerr.ResourceNotFound) {
		t.Errorf("deleted twice: %v", err)
	}
	if one, err := ana.DescribeUserSCRAMs(t.Context(), "bob"); err != nil || !errors.Is(one["bob"].Err, kerr.ResourceNotFound) {
		t.Errorf("%+v, %v", one, err)
	}
}

func upsert(name string, mechanism int8, size int) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = name, mechanism, 4096, []byte("saltsalt"), bytes.Repeat([]byte{7}, size)
	return u
}

// TestAnonymousClientsCannotChangeUsers on a listener without authentication.
func TestAnonymousClientsCannotChangeUsers(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.user("ana")
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = append(req.Upsertions, upsert("eve", 1, 32))
	req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "ana", Mechanism: 1}}
	for _, res := range roundTrip[*kmsg.AlterUserSCRAMCredentialsResponse](c, req).Results {
		if res.ErrorCode != 31 {
			t.Errorf("%+v", res)
		}
	}
	d := roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest())
	if d.ErrorCode != codeNone || len(d.Results) != 1 || d.Results[0].User != "ana" { // kafka-configs lists them
		t.Errorf("%+v", d)
	}
	us, err := r.srv.users.List(t.Context())
	if err != nil || len(us) != 1 || len(r.srv.users.Scrams(us[0])) != 2 {
		t.Errorf("%+v, %v", us, err)
	}
}

func TestAnonymousClientsDoNotSeeTheUsersOfAnotherListener(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.user("ana")
	locked := &listener{Mechanisms: []users.Mechanism{users.ScramSHA512}}
	r.srv.listeners = append(r.srv.listeners, locked)
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	if d := roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, req); d.ErrorCode != codeNone || len(d.Results) > 0 {
		t.Errorf("all users: %+v", d)
	}
	for _, name := range []string{"ana", "nobody"} {
		req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: name}}
		d := roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, req)
		if d.ErrorCode != codeNone || d.Results[0].ErrorCode != codeClusterAuthorization {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// TestCredentialsThatAreNone: with the codes that Kafka has for them.
func TestCredentialsThatAreNone(t *testing.T) {
	r := newLocked(t, Limits{})
	defer r.stop()
	c := r.tcp()
	defer c.nc.Close()
	c.plain("ana")
	weak := upsert("weak", 1, 32)
	weak.Iterations = 1
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = append(req.Upsertions, upsert("both", 1, 32), upsert("both", 2, 64), upsert("twice", 1, 32), upsert("twice", 1, 32), upsert("short", 2, 32),
		upsert("none", 1, 0), upsert("", 1, 32), upsert("a b", 1, 32), upsert("third", 3, 32), weak)
	want := map[string]int16{"both": 0, "twice": 92, "short": 93, "none": 93, "": 93, "a b": 93, "third": 33, "weak": 93}
	for _, res := range roundTrip[*kmsg.AlterUserSCRAMCredentialsResponse](c, req).Results {
		if code, ok := want[res.User]; !ok || res.ErrorCode != code {
			t.Errorf("%q: code %d, want %d", res.User, res.ErrorCode, code)
		}
		delete(want, res.User)
	}
	if len(want) != 0 {
		t.Errorf("no response for %v", want)
	}
	d := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	d.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "ana"}, {Name: "both"}, {Name: "ana"}, {Name: "weak"}}
	got := roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, d).Results
	if len(got) != 3 || got[0].ErrorCode != 92 || got[1].ErrorCode != 0 || len(got[1].CredentialInfos) != 2 || got[2].ErrorCode != 91 {
		t.Errorf("%+v", got)
	}
}
