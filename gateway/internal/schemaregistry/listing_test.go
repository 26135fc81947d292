package schemaregistry

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/plugins/field"
)

func TestListOfIDsIsCompleteOrFails(t *testing.T) {
	for quirk, complete := range map[string]bool{
		"small pages": true, "no parameters": true, "no route": true, "second page fails": false, "loading": false,
	} {
		fake := srfake.New()
		for i, subject := range []string{"a", "a", "a", "deleted", ":.other:b"} {
			fake.SeedSchema(subject, i+1, i+1, sr.Schema{Schema: fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, i+1)})
		}
		c := connect(t, Config{URLs: fake.URL()})
		if _, err := c.servers[0].DeleteSubject(t.Context(), "deleted", sr.SoftDelete); err != nil {
			t.Fatal(err)
		}
		fake.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case quirk == "loading" && r.URL.Path == "/_health":
				fmt.Fprint(w, `{"schema_registry_ready": false}`)
				return true
			case r.URL.Path != "/schemas":
			case quirk == "no route", quirk == "second page fails" && r.URL.Query().Get("offset") == "2":
				w.WriteHeader(http.StatusNotFound)
				return true
			case quirk == "no parameters":
				r.URL.RawQuery = "deleted=true"
			default:
				r.URL.RawQuery += "&limit=2"
			}
			return false
		})
		ids, err := c.AllIDs(t.Context())
		if (err == nil) != complete || complete && (len(ids) != 10 || !ids[field.ID{Number: 3}]) {
			t.Errorf("%s: want a number and a GUID for each schema, got %v: %v", quirk, ids, err)
		}
		fake.Close()
	}
}
