package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

func TestProfiles(t *testing.T) {
	const gzip = "\x1f\x8b"
	r := bareRig(t)
	for _, c := range []struct {
		enabled bool
		scope   access.Scope
		path    string
		status  int
		text    string
	}{
		{false, scopeAdmin, "heap", http.StatusConflict, "admin.profiles"},
		{true, scopeData, "heap", http.StatusForbidden, "admin scope"},
		{true, scopeAdmin, "cmdline", http.StatusNotFound, "use cpu, heap"},
		{true, scopeAdmin, "cpu?seconds=301", http.StatusBadRequest, "from 0 to 300"},
		{true, scopeAdmin, "goroutine", http.StatusOK, gzip},
		{true, scopeAdmin, "mutex?seconds=0", http.StatusOK, gzip},
		{true, scopeAdmin, "mutex?seconds=0", http.StatusOK, gzip},
	} {
		r.server.o.Profiles = c.enabled
		w := httptest.NewRecorder()
		mux := r.server.mux(r.server.routes(), func(string) access.Grant { return access.Grant{Scope: c.scope} })
		mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/profiles/"+c.path, nil))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.text) {
			t.Errorf("%s with the %s scope: %d %.200q", c.path, c.scope, w.Code, w.Body)
		}
	}
}
