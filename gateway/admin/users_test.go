package admin

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// passwordOf is what a client sends for a password.
func passwordOf(t *testing.T, password string) client.Password {
	t.Helper()
	u, err := users.NewUser("x", password)
	if err != nil {
		t.Fatal(err)
	}
	return PasswordOf(u)
}

// TestUsers: a created user can log in, and no response contains a key.
func TestUsers(t *testing.T) {
	r := newRig(t)
	if _, body := r.call("GET", "/v1/users", ""); strings.TrimSpace(body) != `{"users":[]}` {
		t.Errorf("no users: %s", body)
	}
	login := func(password string, want bool) {
		t.Helper()
		_, who, err := r.users.Begin(users.Plain).Step(t.Context(), []byte("\x00ana\x00"+password))
		if (who != nil) != want {
			t.Errorf("login with %q: %v, %v", password, who, err)
		}
	}
	if err := r.client.CreateUser(t.Context(), client.NewUser{Name: "ana", Password: passwordOf(t, "first password")}); err != nil {
		t.Fatal(err)
	}
	login("first password", true)
	if err := r.client.SetPassword(t.Context(), "ana", passwordOf(t, "second password")); err != nil {
		t.Fatal(err)
	}
	login("first password", false)
	login("second password", true)
	us, err := r.client.Users(t.Context())
	if err != nil || len(us) != 1 || us[0].Name != "ana" || us[0].ChangedAt.Before(us[0].CreatedAt) {
		t.Errorf("%+v, %v", us, err)
	}
	if _, body := r.call("GET", "/v1/users", ""); strings.Count(body, ":") != strings.Count(`{"users":[{"name":"","created_at":"00:00:00","changed_at":"00:00:00"}]}`, ":") {
		t.Errorf("more than requested: %s", body)
	}
	if err := r.client.DeleteUser(t.Context(), "ana"); err != nil {
		t.Fatal(err)
	}
	login("second password", false)
}

func TestUserProblems(t *testing.T) {
	r := newRig(t)
	good := passwordOf(t, "first password")
	if err := r.client.CreateUser(t.Context(), client.NewUser{Name: "ana", Password: good}); err != nil {
		t.Fatal(err)
	}
	weak := good
	weak.SHA512.Iterations = 1
	for name, c := range map[string]struct {
		err      error
		status   int
		wantText string
	}{
		"a name that is taken":        {r.client.CreateUser(t.Context(), client.NewUser{Name: "ana", Password: good}), http.StatusConflict, "choose another name"},
		"a name with a comma":         {r.client.CreateUser(t.Context(), client.NewUser{Name: "a,b", Password: good}), http.StatusBadRequest, "use letters"},
		"no keys":                     {r.client.CreateUser(t.Context(), client.NewUser{Name: "bob"}), http.StatusBadRequest, "must be 32 bytes"},
		"keys that are weak":          {r.client.SetPassword(t.Context(), "ana", weak), http.StatusBadRequest, "choose 4096"},
		"password of an unknown user": {r.client.SetPassword(t.Context(), "bob", good), http.StatusNotFound, "check the user name"},
		"deletion of an unknown user": {r.client.DeleteUser(t.Context(), "bob"), http.StatusNotFound, "check the user name"},
	} {
		p, ok := errors.AsType[*client.Problem](c.err)
		if !ok || p.Status != c.status || !strings.Contains(p.Detail, c.wantText) {
			t.Errorf("%s: %v", name, c.err)
		}
	}
	if a, body := r.call("POST", "/v1/users", `{"name":"bob","password":"in the clear"}`); a.StatusCode != http.StatusBadRequest || strings.Contains(body, "in the clear") {
		t.Errorf("a password: %d %s", a.StatusCode, body)
	}
}

// TestUsersAreInTheBucket before a change is acknowledged. Otherwise the response reports that the
// change is only in effect locally.
func TestUsersAreInTheBucket(t *testing.T) {
	r := newRig(t)
	kept := func() []control.User {
		t.Helper()
		st, _, err := control.ReadJournal(t.Context(), r.bucket)
		if err != nil {
			t.Fatal(err)
		}
		return st.Users
	}
	if err := r.client.CreateUser(t.Context(), client.NewUser{Name: "ana", Password: passwordOf(t, "first password")}); err != nil {
		t.Fatal(err)
	}
	if us := kept(); len(us) != 1 || us[0].Name != "ana" {
		t.Errorf("the bucket has %+v", us)
	}
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot/"})
	err := r.client.DeleteUser(t.Context(), "ana")
	if p, ok := errors.AsType[*client.Problem](err); !ok || p.Status != http.StatusServiceUnavailable || !strings.Contains(p.Detail, "backing it up to the bucket failed") {
		t.Errorf("while the bucket is unavailable: %v", err)
	}
	if us, err := r.client.Users(t.Context()); err != nil || len(us) != 0 || len(kept()) != 1 {
		t.Errorf("users %+v, %v; in the bucket %d", us, err, len(kept()))
	}
}
