package admin

import (
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

func (s *Server) listUsers(w http.ResponseWriter, r *http.Request) error {
	us, err := s.o.Users.List(r.Context())
	if err != nil {
		return err
	}
	out := client.Users{Users: []client.User{}}
	for _, u := range us {
		out.Users = append(out.Users, client.User{Name: u.Name, CreatedAt: u.CreatedAt, ChangedAt: u.ChangedAt})
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) createUser(w http.ResponseWriter, r *http.Request) error {
	var in client.NewUser
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	auditRequest(r, map[string]string{"name": in.Name}) // without the keys
	if err := s.o.Users.Create(r.Context(), userOf(in.Name, in.Password)); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) setPassword(w http.ResponseWriter, r *http.Request) error {
	var in client.Password
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	auditRequest(r, nil) // without the keys
	if err := s.o.Users.SetKeys(r.Context(), userOf(r.PathValue("user"), in)); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// PasswordOf converts the keys from users.NewUser to their API form.
func PasswordOf(u control.User) client.Password {
	keys := func(k control.Keys) client.Keys {
		return client.Keys{Salt: k.Salt, Iterations: k.Iterations, StoredKey: k.Stored, ServerKey: k.Server}
	}
	return client.Password{SHA256: keys(u.SHA256), SHA512: keys(u.SHA512)}
}

func userOf(name string, p client.Password) control.User {
	keys := func(k client.Keys) control.Keys {
		return control.Keys{Salt: k.Salt, Iterations: k.Iterations, Stored: k.StoredKey, Server: k.ServerKey}
	}
	return control.User{Name: name, SHA256: keys(p.SHA256), SHA512: keys(p.SHA512)}
}

func (s *Server) deleteUser(w http.ResponseWriter, r *http.Request) error {
	if err := s.o.Users.Delete(r.Context(), r.PathValue("user")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
