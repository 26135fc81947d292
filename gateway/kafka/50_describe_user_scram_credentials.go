package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/users"
)

// The protocol's numbers for the SCRAM mechanisms.
const (
	scramSHA256 int8 = 1
	scramSHA512 int8 = 2
)

// authorizeCredentials authorizes changes of SCRAM credentials. Without ACLs they require SASL, so that
// an anonymous client cannot create a user for another listener.
func (c *call) authorizeCredentials() (code int16, msg *string) {
	if !c.conn.srv.authorizer.ACLsEnabled() && c.conn.authState.who == nil {
		return codeClusterAuthorization, new("managing users requires authentication: use a SASL listener or `strandline user`")
	}
	return c.authorizeCluster(), nil
}

// hidesUsers reports whether the caller must not learn the names with which others log in. Kafka shows them to
// anyone without an authorizer, which is harmless only if no listener asks for a login. They are left out
// like unauthorized topics, because an error for the whole request would fail kafka-configs --describe.
func (s *Server) hidesUsers(c *call) bool {
	return !s.authorizer.ACLsEnabled() && c.conn.authState.who == nil &&
		slices.ContainsFunc(s.listeners, func(l *listener) bool { return len(l.Mechanisms) > 0 })
}

// DescribeUserScramCredentials: v0 (KIP-554). An empty list selects all users. Keys are never
// returned.
func (s *Server) describeUserScramCredentials(c *call) response {
	req, _ := c.req.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.Version, resp.Results = c.version, []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	if resp.ErrorCode = c.authorizeCluster(); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	all, err := s.users.List(c.ctx)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeOf(err), detail(err)
		return response{resp: resp, code: resp.ErrorCode}
	}
	hidden := s.hidesUsers(c)
	known, requested := make(map[string]control.User, len(all)), map[string]int{}
	for _, u := range all {
		known[u.Name] = u
		if len(req.Users) == 0 && !hidden {
			resp.Results = append(resp.Results, s.credentials(u))
		}
	}
	for _, u := range req.Users {
		requested[u.Name]++
	}
	code := codeNone
	for _, u := range req.Users {
		r := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		r.User, r.CredentialInfos = u.Name, []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
		has, ok := known[u.Name]
		switch {
		case requested[u.Name] == 0: // already reported
			continue
		case requested[u.Name] > 1:
			r.ErrorCode, r.ErrorMessage = codeDuplicateResource, new("the request names this user twice")
		case hidden:
			r.ErrorCode, r.ErrorMessage = codeClusterAuthorization, new("describing users requires a SASL listener")
		case !ok:
			r.ErrorCode, r.ErrorMessage = codeResourceNotFound, new("there is no such user")
		default:
			r = s.credentials(has)
		}
		requested[u.Name] = 0
		code = firstError(code, r.ErrorCode)
		resp.Results = append(resp.Results, r)
	}
	return response{resp: resp, code: code}
}

func (s *Server) credentials(u control.User) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	r := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
	r.User = u.Name
	r.CredentialInfos = []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
	has := s.users.Scrams(u)
	for _, number := range []int8{scramSHA256, scramSHA512} {
		if iterations, ok := has[scramOf(number)]; ok {
			info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
			info.Mechanism, info.Iterations = number, int32(iterations)
			r.CredentialInfos = append(r.CredentialInfos, info)
		}
	}
	return r
}

// scramOf returns the mechanism with a protocol number, or "" if it is unknown.
func scramOf(number int8) users.Mechanism {
	switch number {
	case scramSHA256:
		return users.ScramSHA256
	case scramSHA512:
		return users.ScramSHA512
	}
	return ""
}
