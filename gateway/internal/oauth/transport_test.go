package oauth

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/testenv/issuer"
)

func TestFilesAreReadForEachFetch(t *testing.T) {
	i := issuer.New(t)
	keys := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the token followed a redirect to another server")
		}
		i.ServeHTTP(w, r)
	}))
	defer keys.Close()
	front := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		http.Redirect(w, r, keys.URL+"/keys", http.StatusFound)
	}))
	defer front.Close()
	caFile, tokenFile := certs.New(t).File, filepath.Join(t.TempDir(), "token")
	var files Transport
	for _, step := range []struct{ text, want string }{{"", "must hold one token"}, {"first", "<nil>"}} {
		err := os.WriteFile(tokenFile, []byte(step.text), 0o600)
		if err == nil {
			files, err = NewTransport(caFile, tokenFile, front.URL)
		}
		if !strings.Contains(fmt.Sprint(err), step.want) {
			t.Fatalf("got %v, want %s", err, step.want)
		}
	}
	v := New(Options{KeysURL: front.URL, Transport: files})
	renewed := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}))
	for _, step := range []struct{ file, text, want string }{
		{tokenFile, "old", "unknown authority"},
		{caFile, renewed, "401"},
		{tokenFile, "\ufeffnew\r\n", "<nil>"},
		{tokenFile, "", "<nil>"}, // the previous one stays in use
	} {
		if err := os.WriteFile(step.file, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := v.FetchKeys(t.Context()); !strings.Contains(fmt.Sprint(err), step.want) {
			t.Errorf("got %v, want %s", err, step.want)
		}
	}
}
