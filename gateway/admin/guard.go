package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// guard rejects cross-site requests, unclean paths and, if localOnly, foreign host names.
func guard(mux *http.ServeMux, localOnly func() bool) http.Handler {
	cross := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		switch err := cross.Check(r); {
		case err != nil:
			writeProblem(w, http.StatusForbidden, "forbidden", "cross-site request rejected: "+err.Error())
		case localOnly() && !isLocalName(r.Host):
			writeProblem(w, http.StatusForbidden, "forbidden",
				fmt.Sprintf("host name %q is not allowed on a loopback listener: use localhost or an IP address", r.Host))
		case path.Clean(r.URL.EscapedPath()) != r.URL.EscapedPath(): // a name may contain escaped slashes
			writeProblem(w, http.StatusBadRequest, "bad path", fmt.Sprintf("path %q contains empty or dot segments", r.URL.Path))
		default:
			serve(mux, w, r)
		}
	})
}

// mayBeRebound reports whether a request that changes something could come from a web site that has
// pointed its own name at this node (DNS rebinding). To the browser such a request is same-origin. Tokens
// prevent that, and so does guard on loopback. Only browsers send Origin.
func (s *Server) mayBeRebound(r *http.Request) bool {
	if s.o.Authorizer.TokensEnabled() || r.Header.Get("Origin") == "" || isLocalName(r.Host) {
		return false
	}
	own := append([]string{s.o.Listen}, s.o.Kafka()...)
	isHost := func(address string) bool { return strings.EqualFold(hostOf(address), hostOf(r.Host)) }
	return !slices.ContainsFunc(own, isHost) && !onlyReads(r)
}

// onlyReads reports whether a request changes nothing. For a poll that depends on the body, which stays
// readable.
func onlyReads(r *http.Request) bool {
	if !strings.HasSuffix(r.Pattern, "/poll") {
		return r.Method == http.MethodGet || r.Method == http.MethodHead || strings.HasSuffix(r.Pattern, "/search")
	}
	const maxPoll = 64 << 10
	body, err := io.ReadAll(io.LimitReader(r.Body, maxPoll))
	r.Body = io.NopCloser(bytes.NewReader(body))
	var poll client.Poll
	return err == nil && json.Unmarshal(body, &poll) == nil && !poll.AutoCommit
}

func hostOf(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return strings.Trim(hostport, "[]")
	}
	return host
}

// onLoopback reports whether the listener is reachable only from this machine. It is true for a
// handler without a listener.
func onLoopback(ln net.Listener) bool {
	if ln == nil {
		return true
	}
	addr, err := netip.ParseAddrPort(ln.Addr().String())
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// isLocalName accepts only localhost and IP addresses. This prevents a web site from reaching a
// loopback listener by pointing its own name at 127.0.0.1 (DNS rebinding).
func isLocalName(hostport string) bool {
	host := hostOf(hostport)
	if strings.EqualFold(host, "localhost") {
		return true
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}

// serve dispatches a request, and converts the mux's 404 and 405 responses into problems.
func serve(mux *http.ServeMux, w http.ResponseWriter, r *http.Request) {
	if _, pattern := mux.Handler(r); pattern != "" {
		mux.ServeHTTP(w, r)
		return
	}
	var probe statusOnly
	mux.ServeHTTP(&probe, r)
	detail := fmt.Sprintf("no route matches %s", r.URL.Path)
	title := "not found"
	if allow := probe.Header().Get("Allow"); allow != "" {
		w.Header().Set("Allow", allow)
		title, detail = "method not allowed", fmt.Sprintf("%s allows %s, not %s", r.URL.Path, allow, r.Method)
	}
	writeProblem(w, probe.status, title, detail)
}

// statusOnly is a ResponseWriter that records the status and header, and discards the body.
type statusOnly struct {
	header http.Header
	status int
}

func (p *statusOnly) Header() http.Header {
	if p.header == nil {
		p.header = http.Header{}
	}
	return p.header
}

func (p *statusOnly) WriteHeader(status int) { p.status = status }

func (*statusOnly) Write(b []byte) (int, error) { return len(b), nil }
