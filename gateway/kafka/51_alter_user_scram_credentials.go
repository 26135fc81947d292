package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers"
)

// AlterUserScramCredentials: v0 (KIP-554). The client derives the keys, so the server cannot check
// the password.
//
// The changes to one user are atomic. Unlike in Kafka, a request may change both mechanisms of a
// user.
func (s *Server) alterUserScramCredentials(c *call) response {
	req, _ := c.req.(*kmsg.AlterUserSCRAMCredentialsRequest)
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	resp.Version, resp.Results = c.version, []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	var names []string // in the order of the request
	changes := map[string][]users.Change{}
	add := func(name string, change users.Change) {
		if changes[name] == nil {
			names = append(names, name)
		}
		changes[name] = append(changes[name], change)
	}
	for _, d := range req.Deletions {
		add(d.Name, users.Change{Mechanism: scramOf(d.Mechanism), Forget: true})
	}
	for _, u := range req.Upsertions {
		add(u.Name, users.Change{Mechanism: scramOf(u.Mechanism), Salted: u.SaltedPassword, Salt: u.Salt, Iterations: int(u.Iterations)})
	}
	ctx, cancel := context.WithTimeout(c.ctx, maxAdminTimeout)
	defer cancel()
	code := codeNone
	for _, name := range names {
		r := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		r.User = name
		if r.ErrorCode, r.ErrorMessage = c.authorizeCredentials(); r.ErrorCode == codeNone {
			r.ErrorCode, r.ErrorMessage = s.alterUser(ctx, name, changes[name])
		}
		c.audit(access.User, name, r.ErrorCode)
		code = firstError(code, r.ErrorCode)
		resp.Results = append(resp.Results, r)
	}
	return response{resp: resp, code: code}
}

func (s *Server) alterUser(ctx context.Context, name string, changes []users.Change) (code int16, msg *string) {
	seen := map[users.Mechanism]bool{}
	for _, change := range changes {
		switch {
		case change.Mechanism == "":
			return codeUnsupportedMechanism, new("unknown SCRAM mechanism: choose SCRAM-SHA-256 (1) or SCRAM-SHA-512 (2)")
		case seen[change.Mechanism]:
			return codeDuplicateResource, new("the request changes " + string(change.Mechanism) + " of this user twice")
		}
		seen[change.Mechanism] = true
	}
	err := s.users.Alter(ctx, name, changes)
	if tiers.KindOf(err) == tiers.InvalidRequest {
		return codeBadCredential, detail(err)
	}
	return codeOf(err), detail(err)
}
