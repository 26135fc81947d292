package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/oauth"
)

// apiHandler serves all routes. Tokens make the Host check unnecessary, so a reverse proxy works.
func (s *Server) apiHandler() http.Handler {
	a := s.o.Authorizer
	return guard(s.mux(s.routes(), a.Authenticate), func() bool { return !a.TokensEnabled() && onLoopback(s.listener) })
}

// probesHandler serves probes and metrics to every caller.
func (s *Server) probesHandler() http.Handler {
	everyone := func(string) access.Grant { return access.Grant{Principal: access.Anonymous, Scope: scopeRead} }
	return guard(s.mux(s.probeRoutes(), everyone), func() bool { return onLoopback(s.probes) })
}

func (s *Server) mux(routes []route, authenticate func(header string) access.Grant) *http.ServeMux {
	mux := http.NewServeMux()
	for _, rt := range routes {
		method, path, _ := rt.split()
		mux.HandleFunc(method+" "+path, func(w http.ResponseWriter, r *http.Request) {
			grant := authenticate(r.Header.Get("Authorization"))
			if resolveNames(r); s.mayBeRebound(r) {
				writeProblem(w, http.StatusForbidden, "forbidden", fmt.Sprintf("without tokens, a browser cannot make changes "+
					"through the host name %q: set admin.token_file, or use the node's IP address", hostOf(r.Host)))
			} else if err := s.dispatch(w, r, rt, grant); err != nil {
				s.fail(w, r, err)
			}
		})
	}
	return mux
}

// serveRoute authorizes a request before its body is read, runs the handler and audits the result.
// The caller sends the error.
func (s *Server) serveRoute(w http.ResponseWriter, r *http.Request, rt route, grant access.Grant) error {
	r = r.WithContext(context.WithValue(r.Context(), stateKey{}, &requestState{grant: grant}))
	r.Body = http.MaxBytesReader(w, r.Body, rt.bodyLimit())
	var err error
	result := "failed"
	switch {
	case grant.Scope.Includes(rt.scope):
		if err = rt.checkQuery(r); err == nil {
			err = rt.handle(w, r)
		}
		if err == nil {
			result = "ok"
		}
	case errors.Is(grant.Err, access.ErrNoScope):
		result, err = "denied", problem{http.StatusForbidden, "forbidden", grant.Err.Error()}
	case grant.Scope == scopePublic: // not audited, so that unauthenticated callers cannot fill the log
		rejectToken(w, grant.Err)
		return nil
	default:
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="strandline", error="insufficient_scope", scope="%s"`, rt.scope))
		result = "denied"
		err = problem{http.StatusForbidden, "forbidden", fmt.Sprintf("this request requires the %s scope, but the token has the %s scope", rt.scope, grant.Scope)}
	}
	if rt.scope == scopeAdmin || r.Method == http.MethodDelete {
		s.audit(r, rt, result, err)
	}
	return err
}

// rejectToken responds to a caller that is not authenticated. cause may be nil.
func rejectToken(w http.ResponseWriter, cause error) {
	if errors.Is(cause, oauth.ErrUnavailable) {
		sendProblem(w, client.Problem{
			Type: "about:blank", Status: http.StatusServiceUnavailable, Detail: cause.Error(),
			Kind: "issuer unavailable", Retryable: true,
		})
		return
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="strandline"`)
	writeProblem(w, http.StatusUnauthorized, "unauthorized", cmp.Or(message(cause), "the token is missing or invalid")+
		"; set "+client.TokenVariable+" to a valid one, or send the header Authorization: Bearer TOKEN")
}

type stateKey struct{}

// requestState belongs to the goroutine that serves a request.
type requestState struct {
	grant   access.Grant
	audited any
	object  string   // path of the object that the request creates, if any
	reset   []string // topic settings that the request removes without naming them
}

func stateOf(r *http.Request) *requestState {
	if state, ok := r.Context().Value(stateKey{}).(*requestState); ok {
		return state
	}
	return &requestState{}
}

// auditRequest sets what the audit log shows as the request body. readJSON calls it with the whole
// body, so a handler that receives secrets must call it again.
func auditRequest(r *http.Request, body any) { stateOf(r).audited = body }

func (s *Server) audit(r *http.Request, rt route, result string, err error) {
	state := stateOf(r)
	var body []byte
	if state.audited != nil {
		body, _ = json.Marshal(auditedBody(state.audited)) // The value was decoded from JSON.
	}
	var details []any
	for _, field := range [][2]string{
		{"query", auditedQuery(r.URL)},
		{"request", string(body)},
		{"reset", strings.Join(state.reset, ",")},
		{"forwarded_for", r.Header.Get("X-Forwarded-For")},
		{"err", human.Abridge(message(err))},
	} {
		if field[1] != "" {
			details = append(details, field[0], field[1])
		}
	}
	s.o.Authorizer.Audit(access.Caller{Principal: state.grant.Principal, Peer: r.RemoteAddr}, rt.operation(), cmp.Or(state.object, r.URL.EscapedPath()), result, details...)
}

func (s *Server) getIdentity(w http.ResponseWriter, r *http.Request) error {
	g := stateOf(r).grant
	return writeJSON(w, http.StatusOK, client.Identity{Principal: g.Principal, Scope: g.Scope.String(), TokenRequired: s.o.Authorizer.TokensEnabled()})
}
