package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestRecordsAsTyped(t *testing.T) {
	for value, want := range map[string]string{`{"id":9007199254740993}`: `{"id":9007199254740993}`, `1.50`: `1.50`, `"a\n"`: "a\n", `""`: ""} {
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("\ufeff"+`{"records":[{"timestamp":"1970-01-01 00:00:01+0000","value":`+value+`}]}`))
		r.Header.Set("Content-Type", "application/json")
		var in client.Polled
		if err := readJSON(r, &in, false); err != nil {
			t.Fatal(err)
		}
		if got := in.Records[0]; got.Value == nil || string(got.Value) != want || got.Timestamp.Unix() != 1 {
			t.Errorf("%s: %+v", value, got)
		}
	}
}

func TestInvalidBase64IsNamedWithItsField(t *testing.T) {
	r := newRig(t)
	r.wide(1, nil)
	got, out := r.call("POST", "/v1/topics/orders/partitions/0/search", `{"key_base64": "?"}`)
	if got.StatusCode != http.StatusBadRequest || !strings.Contains(out, "key_base64: illegal base64") {
		t.Errorf("%d %s", got.StatusCode, out)
	}
}
