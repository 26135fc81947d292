package schemaregistry

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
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
	_, before := c.Schema(t.Context(), "users-value", later)
	fake.SeedSchema("later", 1, 3, sr.Schema{Schema: `"int"`})
	_, after := c.Schema(t.Context(), "users-value", later)
	if !errors.Is(before, errUnknown) || !errors.Is(after, errUnknown) {
		t.Errorf("an unknown ID: %v, then %v", before, after)
	}
	now = now.Add(failureLife)
	if _, err := c.Schema(t.Context(), "users-value", later); err != nil {
		t.Errorf("an ID that was unknown a minute ago: %v", err)
	}
	fake.Close()
	if _, err := c.Schema(t.Context(), "users-value", field.ID{Number: 2}); err != nil {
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
		_, err := client.Schema(t.Context(), "users-value", field.ID{Number: 1})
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
		_, err := connect(t, Config{URLs: server.URL + path}).Schema(t.Context(), "", field.ID{GUID: [16]byte{1}})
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

// serve returns the URL of a registry that gives the answers of a function.
func serve(t *testing.T, answer func(uri string) (status int, body string)) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := answer(r.RequestURI)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestStartingAndFailingServersDoNotMakeASchemaUnknown(t *testing.T) {
	var probes atomic.Int32
	starting := serve(t, func(uri string) (int, string) {
		switch {
		case uri == "/_health":
			return 200, fmt.Sprintf(`{"status": {"schema_registry_ready": %t}}`, probes.Add(1) > 1)
		case probes.Load() > 1:
			return 200, `{"schema": "\"int\""}`
		}
		return 404, `{"error_code": 40403}`
	})
	c := connect(t, Config{URLs: serve(t, func(string) (int, string) { return 503, "" }) + "," + starting})
	for _, want := range []error{field.ErrUnavailable, nil} {
		if _, err := c.Schema(t.Context(), "t-value", field.ID{Number: 1}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestSubjectSelectsTheContextAndItsRules(t *testing.T) {
	answers := map[string]string{
		"/schemas/ids/1": `{"schema": "\"string\""}`,
		"/schemas/ids/1?subject=linked-value": `{"subject": ":.eu:linked-value", "schema": "[\"R\"]",
			"references": [{"name": "R", "subject": "r", "version": 1}], "metadata": {"tags": {"R.id": ["PII"]}},
			"ruleSet": {"domainRules": [{"type": "ENCRYPT", "tags": ["PII"]}]}}`,
		"/subjects/:.eu:r/versions/1?deleted=true": fmt.Sprintf(`{"schema": %q}`,
			`{"type": "record", "name": "R", "fields": [{"name": "id", "type": "string"}]}`),
	}
	c := connect(t, Config{URLs: serve(t, func(uri string) (int, string) {
		if answers[uri] == "" {
			return 404, `{"error_code": 40403}`
		}
		return 200, answers[uri]
	})})
	for subject, payload := range map[string]string{"other-value": "\x02x", "linked-value": "\x00\x02x"} {
		d := field.NewDecoder(field.Avro, c.Lookup(t.Context(), subject))
		v, err := d.Decode([]byte("\x00\x00\x00\x00\x01"+payload), nil)
		if err != nil {
			t.Fatalf("%s: %v", subject, err)
		}
		if id, found := v.Member("id"); (found && id.IsEncrypted()) != (subject == "linked-value") {
			t.Errorf("%s has the wrong schema or rules", subject)
		}
	}
}
