package admin

import (
	"net/http"
	"strings"
	"testing"
)

func TestAChangeIgnoresNoPartOfItsQuery(t *testing.T) {
	r := newRig(t)
	for request, want := range map[string]string{
		"POST /v1/sweep?dry_run=false&dry_run=true":           "takes one value",
		"POST /v1/topics/t/erase?confirm=true&confirm=false":  "takes one value",
		"DELETE /v1/groups/-?group=a&group=b":                 "takes one value",
		"DELETE /v1/groups/g/offsets?topic=a;topic=b":         "separate the parameters",
		"DELETE /v1/groups/g/offsets?topic=100%":              "percent-encode",
		"DELETE /v1/groups/g/offsets?topic=a&topic=b":         "",
		"POST /v1/sweep?dry_run=true&dry_run=true":            "",
		"GET /v1/topics?sizes=true&sizes=false&unknown=a;b=c": "",
	} {
		method, path, _ := strings.Cut(request, " ")
		head, body := r.call(method, path, "")
		rejected := head.StatusCode == http.StatusBadRequest && strings.Contains(body, "read the query")
		if rejected != (want != "") || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", request, head.StatusCode, body)
		}
	}
}
