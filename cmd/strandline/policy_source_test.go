package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/wasm"
)

// TestPolicyFromElsewhere checks that a download must match the pinned digest.
func TestPolicyFromElsewhere(t *testing.T) {
	module := []byte("\x00asm not one, but pushed does not check")
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/keep.wasm", "/bare.wasm":
			_, _ = w.Write(module)
		case "/keep.wasm.sig":
			_, _ = w.Write([]byte("c2ln\n"))
		case "/away.wasm":
			http.Redirect(w, r, plain.URL, http.StatusFound)
		case "/large.wasm":
			_, _ = w.Write(make([]byte, wasm.MaxModule+1))
		default:
			http.NotFound(w, r)
		}
	}))
	defer s.Close()
	file := t.TempDir() + "/keep.wasm"
	if err := os.WriteFile(file, module, 0o600); err != nil {
		t.Fatal(err)
	}
	digest := wasm.DigestOf(module)
	hex := strings.TrimPrefix(digest, "sha256:")
	for _, c := range []struct{ source, pin, signature, want string }{
		{s.URL + "/keep.wasm", digest, "c2ln", ""},
		{s.URL + "/keep.wasm", strings.ToUpper(hex), "c2ln", ""},
		{s.URL + "/bare.wasm", hex, "", ""},
		{file, "", "", ""},
		{file, hex, "", ""},
		{file, strings.Repeat("0", 64), "", "nothing was pushed"},
		{s.URL + "/keep.wasm", "", "", "--sha256"},
		{s.URL + "/keep.wasm", strings.Repeat("0", 64), "", "nothing was pushed"},
		{s.URL + "/none.wasm", hex, "", "not exist"},
		{s.URL + "/away.wasm", hex, "", "only https redirects are allowed"},
		{s.URL + "/large.wasm", hex, "", "larger than"},
		{plain.URL, hex, "", "use an https URL"},
	} {
		got, signature, err := pushed(t.Context(), s.Client(), c.source, c.pin)
		switch {
		case c.want == "" && (err != nil || string(got) != string(module) || signature != c.signature):
			t.Errorf("%s: %d bytes, signature %q, %v", c.source, len(got), signature, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s pinned to %q: %v, want %q", c.source, c.pin, err, c.want)
		}
	}
}
