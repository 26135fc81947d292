package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

func TestEveryRouteDeclaresAScope(t *testing.T) {
	for _, rt := range new(Server).routes() {
		method, path, _ := rt.split()
		least := scopeAdmin
		switch last := path[strings.LastIndex(path, "/"):]; {
		case method == http.MethodGet && (path == "/v1/identity" || path == "/v1/openapi.json" || !strings.HasPrefix(path, "/v1/") && path != "/metrics"):
			least = scopePublic
		case method == http.MethodGet:
			least = scopeRead
		case last == "/produce" || last == "/batches" || last == "/poll" || last == "/search" || last == "/progress":
			least = scopeData
		}
		if rt.scope < least {
			t.Errorf("%s has the %s scope, want at least %s", rt.pattern, rt.scope, least)
		}
	}
}

func TestProbesHideDetailsWithoutAToken(t *testing.T) {
	r := bareRig(t)
	r.unready = "private reason"
	for _, scope := range []access.Scope{scopePublic, scopeRead} {
		w := httptest.NewRecorder()
		mux := r.server.mux(r.server.routes(), func(string) access.Grant { return access.Grant{Scope: scope} })
		mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/readyz", nil))
		if w.Code != http.StatusServiceUnavailable || strings.Contains(w.Body.String(), r.unready) != (scope == scopeRead) {
			t.Errorf("%s scope: %d %s", scope, w.Code, w.Body)
		}
	}
}
