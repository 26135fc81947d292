package registry

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/plugins/field"
)

func connect(t *testing.T, c Config) *Client {
	t.Helper()
	client, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestSchemasAreReadWithTheirReferencesAndCached(t *testing.T) {
	fake := srfake.New(srfake.WithAuth("Bearer dummy"))
	defer fake.Close()
	fake.SeedSchema("address", 1, 1, sr.Schema{
		Schema: `{"type": "record", "name": "a.Address", "fields": [{"name": "street", "type": "string"}]}`,
	})
	fake.SeedSchema("users-value", 1, 2, sr.Schema{
		Schema: `{"type": "record", "name": "User", "namespace": "a",
			"fields": [{"name": "home", "type": "Address"}, {"name": "work", "type": ["null", "a.Address"]}]}`,
		References: []sr.SchemaReference{{Name: "a.Address", Subject: "address", Version: 1}},
	})
	now := time.Now()
	c := connect(t, Config{URLs: fake.URL(), Token: "dummy", Now: func() time.Time { return now }})
	street, _ := field.ParsePath("work.street")
	if all, err := c.Versions(t.Context(), "users-value"); err != nil || len(all) != 1 || !all[0].Has(street) {
		t.Fatal(all, err)
	}
	if all, err := c.Versions(t.Context(), "other-value"); err != nil || len(all) != 0 {
		t.Error(all, err)
	}
	later := field.ID{Number: 3}
	_, before := c.Schema(t.Context(), later)
	fake.SeedSchema("later", 1, 3, sr.Schema{Schema: `"int"`})
	if _, after := c.Schema(t.Context(), later); !errors.Is(before, errUnknown) || !errors.Is(after, errUnknown) {
		t.Errorf("an unknown ID: %v, then %v", before, after)
	}
	now = now.Add(failureLife)
	if _, err := c.Schema(t.Context(), later); err != nil {
		t.Errorf("an ID that was unknown a minute ago: %v", err)
	}
	fake.Close()
	if _, err := c.Schema(t.Context(), field.ID{Number: 2}); err != nil {
		t.Errorf("a cached schema during an outage: %v", err)
	}
}

func TestOnlyTheRegistrysOwnAnswerMakesASchemaUnusable(t *testing.T) {
	const circular = `{"schema": "\"x\"", "references": [{"name": "x", "subject": "x", "version": 1}]}`
	for _, c := range []struct {
		status      int
		body        string
		unavailable bool
	}{
		{404, `{"error_code": 40403}`, false},
		{200, `{"schema": "{"}`, false},
		{200, circular, false},
		{200, `{"schema": "{", "schemaType": "JSON"}`, false},
		{404, `{"error_code": 404}`, true},
		{401, "wrong password: dummy-password", true},
		{500, `{"error_code": 50001}`, true},
		{200, "<html>", true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		client := connect(t, Config{URLs: server.URL, Username: "u", Password: "dummy-password"})
		_, err := client.Schema(t.Context(), field.ID{Number: 1})
		if err == nil || errors.Is(err, field.ErrUnavailable) != c.unavailable || strings.Contains(err.Error(), "dummy") {
			t.Errorf("%d %s: %v", c.status, c.body, err)
		}
		server.Close()
	}
}

func TestGUIDIsUnknownToARegistryWithoutGUIDs(t *testing.T) {
	routes := http.NewServeMux()
	routes.HandleFunc("/schemas/types", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `["AVRO"]`) })
	server := httptest.NewServer(routes)
	defer server.Close()
	for path, want := range map[string]error{"": errUnknown, "/wrong": field.ErrUnavailable} {
		_, err := connect(t, Config{URLs: server.URL + path}).Schema(t.Context(), field.ID{GUID: [16]byte{1}})
		if !errors.Is(err, want) {
			t.Errorf("path %q: %v", path, err)
		}
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, c := range []Config{
		{URLs: "127.0.0.1:8081"},
		{URLs: "http://u:dummy@127.0.0.1"},
		{URLs: "http://127.0.0.1", Token: "dummy", Username: "u"},
	} {
		if _, err := New(c); err == nil || strings.Contains(err.Error(), "dummy") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
