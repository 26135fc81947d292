package admin_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestConsoleRoutes(t *testing.T) {
	n := startSecured(t, nil)
	const p, record = "/v1/topics/x/partitions/1", `{"records": [{"value": "v"}]}`
	for _, step := range [][2]string{
		{"/v1/topics", `{"name": "x", "partitions": 2}`},
		{"/v1/topics", `{"name": "unread", "partitions": 2}`},
		{p + "/produce", record},
		{p + "/roll", ""},
		{p + "/copy", `{"wait": true}`},
		{p + "/poll", `{"group": "g", "auto_commit": true}`},
		{p + "/produce", record},
	} {
		if status, _, body := n.send("admin", http.MethodPost, step[0], step[1]); status >= 300 {
			t.Fatalf("%s: %d %s", step[0], status, body)
		}
	}
	for _, c := range []struct {
		scope, url string
		status     int
		want       string
	}{
		{"public", "/", 200, "text/html"},
		{"public", "/console/main.js", 200, "text/javascript"},
		{"public", "/console/types.d.ts", 404, "no such file"},
		{"public", "http://" + n.ProbesAddr() + "/", 404, "no route"},
		{"read", p + "/map", 200, `"spans":[{"base":0,"next":1,"tier":"both"`},
		{"read", p + "/map?from=1", 200, `"spans":[{"base":1,"next":2,"tier":"local"`},
		{"read", p + "/map?from=2&to=9", 200, `"spans":[]`},
		{"read", p + "/map?from=2&to=2", 400, "use integers"},
		{"read", p + "/map?to=x", 400, "use integers"},
		{"read", "/v1/topics/x/consumers?from=1&to=2", 200, `[{"group":"g","partition":1,"committed":1}]`},
		{"read", "/v1/topics/x/consumers?lag=true", 200, `[{"group":"g","partition":1,"committed":1,"lag":1}]`},
		{"read", "/v1/topics/x/consumers?to=1", 200, `[]`},
		{"read", "/v1/topics/unread/consumers", 200, `[]`},
	} {
		status, contentType, body := n.send(c.scope, http.MethodGet, c.url, "")
		if status != c.status || !strings.Contains(contentType+string(body), c.want) {
			t.Errorf("%s: %d %s %.300s; want %d and %s", c.url, status, contentType, body, c.status, c.want)
		}
	}
}
