package admin

import (
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv/bubble"
)

const pollPath = "/v1/topics/orders/partitions/0/poll"

// TestPollsAndProgress: a consumer resumes at its stored position, a group that commits manually
// sees no duplicates or gaps, and progress can be read and changed.
func TestPollsAndProgress(t *testing.T) {
	r := newRig(t)
	c, ctx := r.client, t.Context()
	r.create("orders")
	r.append(5)
	for _, want := range []int{3, 2, 0} {
		got, err := c.Poll(ctx, "orders", 0, client.Poll{Consumer: "c", Count: 3, AutoCommit: true})
		if err != nil || len(got.Records) != want || got.End != 5 || got.HistoryGen != 1 || got.Topic != "orders" {
			t.Fatalf("%+v, %v, want %d records", got, err, want)
		}
	}
	g := client.Reader{Group: "g"}
	first, err := c.Poll(ctx, "orders", 0, client.Poll{Group: "g", Count: 2})
	if err != nil {
		t.Fatal(err)
	}
	again, err := c.Poll(ctx, "orders", 0, client.Poll{Group: "g", Count: 2})
	if err != nil || !reflect.DeepEqual(first, again) {
		t.Fatalf("%+v, then %+v, %v", first, again, err)
	}
	show := func(who client.Reader) string {
		t.Helper()
		p, err := c.Progress(ctx, "orders", 0, who)
		if err != nil {
			t.Fatal(err)
		}
		b, err := json.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	if got := show(g); got != `{"history_gen":1,"stored":null,"last_polled":1,"log_start":0,"end":5}` {
		t.Error(got)
	}
	if err := c.Commit(ctx, g, first); err != nil {
		t.Error(err)
	}
	if got := show(g); got != `{"history_gen":1,"stored":2,"last_polled":1,"log_start":0,"end":5}` {
		t.Error(got)
	}
	if err := c.ForgetProgress(ctx, "orders", 0, g); err != nil {
		t.Error(err)
	}
	if got := show(g); got != `{"history_gen":1,"stored":null,"last_polled":null,"log_start":0,"end":5}` {
		t.Error(got)
	}
	if got := show(client.Reader{Consumer: "c"}); got != `{"history_gen":1,"stored":5,"last_polled":4,"log_start":0,"end":5}` {
		t.Error(got)
	}
	if err := r.broker.Purge(ctx, "orders", broker.History{Partition: 0, Gen: 1}); err != nil {
		t.Fatal(err)
	}
	wantProblem(t, "a commit of the old history", c.Commit(ctx, g, first), http.StatusConflict, "nothing was stored")
}

// TestPollRejections: the error states what is wrong with the request and whether to retry.
func TestPollRejections(t *testing.T) {
	r := newRig(t)
	r.create("orders")
	progress := "/v1/topics/orders/partitions/0/progress"
	for _, c := range []struct{ method, path, body, words string }{
		{"POST", pollPath, `{}`, "a consumer or group name is required"},
		{"POST", pollPath, `{"consumer": "c", "group": "g"}`, "give one of them"},
		{"POST", pollPath, `{"group": "consumer:c"}`, "use consumer"},
		{"POST", pollPath, `{"group": "g", "strategy": "newest"}`, "use next, offset, timestamp, first or last"},
		{"POST", pollPath, `{"group": "g", "offset": 4}`, "must be used together"},
		{"POST", pollPath, `{"strategy": "timestamp"}`, "must be used together"},
		{"POST", pollPath, `{"group": "g", "count": 10001}`, "count is 10001; it must be between 1 and 10000"},
		{"POST", pollPath, `{"group": "g", "max_bytes": 16777217}`, "max_bytes is 16777217; it must be between 1 and 16777216"},
		{"POST", pollPath, `{"group": "g", "count": -1}`, "count is -1; it must be between 1 and"},
		{"POST", pollPath, `{"group": "g", "max_bytes": -1}`, "max_bytes is -1; it must be between 1 and"},
		{"POST", pollPath, `{"group": "g", "wait_ms": 60001}`, "between 0 and 60000"},
		{"POST", pollPath, `{"strategy": "offset", "offset": 1}`, "start offset 0 and end offset 0"},
		{"GET", progress, ``, "?consumer=NAME or ?group=NAME"},
		{"GET", progress + "?name=c", ``, "use consumer or group"},
		{"POST", progress + "?group=g", `{"offset": 0}`, "offset and history_gen are required"},
		{"POST", progress, `{"offset": 0, "history_gen": 1}`, "specify ?consumer="},
		{"DELETE", progress, ``, "specify ?consumer="},
	} {
		got, body := r.call(c.method, c.path, c.body)
		var p client.Problem
		if err := json.Unmarshal([]byte(body), &p); err != nil || got.StatusCode != http.StatusBadRequest || !strings.Contains(p.Detail, c.words) || p.Retryable {
			t.Errorf("%s %s %s: %d %s", c.method, c.path, c.body, got.StatusCode, body)
		}
	}
	for _, path := range []string{pollPath, progress + "?group=g"} {
		path = strings.Replace(path, "/0/", "/1/", 1)
		if got, body := r.call("POST", path, `{"group": "g"}`); got.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %d %s", path, got.StatusCode, body)
		}
	}
}

// TestLongPoll: a poll waits for records up to the requested time. It ends early if the server
// stops, or if the partition is purged, with a problem that tells the client to start over.
func TestLongPoll(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := bareRig(t)
		r.create("orders")
		type outcome struct {
			got client.Polled
			err error
		}
		began := time.Now()
		begin := func() <-chan outcome {
			out := make(chan outcome, 1)
			go func() {
				got, err := r.client.Poll(t.Context(), "orders", 0, client.Poll{Group: "g", AutoCommit: true, WaitMS: 5000})
				out <- outcome{got, err}
			}()
			synctest.Wait()
			if len(out) != 0 {
				t.Errorf("it does not wait: %+v", <-out)
			}
			return out
		}
		if o := <-begin(); o.err != nil || len(o.got.Records) != 0 || time.Since(began) != 5*time.Second {
			t.Errorf("nothing comes: %+v after %s", o, time.Since(began))
		}
		waiting := begin()
		r.append(1)
		if o := <-waiting; o.err != nil || len(o.got.Records) != 1 || o.got.Next != 1 {
			t.Errorf("a record comes: %+v", o)
		}
		waiting = begin()
		if err := r.broker.Purge(t.Context(), "orders", broker.History{Partition: 0, Gen: 1}); err != nil {
			t.Fatal(err)
		}
		var p *client.Problem
		if o := <-waiting; !errors.As(o.err, &p) || p.Status != http.StatusConflict || !p.Retryable || p.Type != client.HistoryChanged || p.Kind != "history changed" {
			t.Errorf("a purge comes: %+v", o)
		}
		waiting = begin()
		r.server.endLife()
		if o := <-waiting; o.err != nil || len(o.got.Records) != 0 || time.Since(began) != 5*time.Second {
			t.Errorf("the server stops: %+v after %s", o, time.Since(began))
		}
	})
}
