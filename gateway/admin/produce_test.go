package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/fsys"
)

const producePath = "/v1/topics/orders/partitions/0/produce"

// wide makes the topic orders with more than one partition.
func (r *rig) wide(partitions int32, configs map[string]string) {
	r.t.Helper()
	if _, err := r.client.CreateTopic(r.t.Context(), client.NewTopic{Name: "orders", Partitions: &partitions, Configs: configs}); err != nil {
		r.t.Fatal(err)
	}
}

// all is what a partition holds, as the response has it.
func (r *rig) all(partition, body string) string {
	r.t.Helper()
	got, out := r.call("POST", "/v1/topics/orders/partitions/"+partition+"/poll", body)
	if got.StatusCode != http.StatusOK {
		r.t.Fatal(out)
	}
	return out
}

// TestRecordsAsJSON: what text, bytes and null look like, in both directions.
func TestRecordsAsJSON(t *testing.T) {
	r := newRig(t)
	r.create("orders")
	for _, in := range []string{
		`{"records": [{"key": "k", "value": "v"}]}`,
		`{"records": [{"timestamp": 1000, "value_base64": "/w==", "headers": [{"key": "h", "value": null}, {"key": "h", "value": ""}]}]}`,
		`{"records": [{"timestamp": "2026-03-01T12:00:00Z", "key_base64": "YQ==", "value": null}]}`,
	} {
		if got, out := r.call("POST", producePath, in); got.StatusCode != http.StatusOK {
			t.Fatal(out)
		}
	}
	want := `[{"offset":1,"timestamp":1000,"key":null,"value_base64":"/w==","headers":[{"key":"h","value":null},{"key":"h","value":""}]},` +
		`{"offset":2,"timestamp":1772366400000,"key":"a","value":null,"headers":[]}]`
	if out := r.all("0", `{"strategy": "offset", "offset": 1}`); !strings.Contains(out, `"records":`+want+`,"from":1,"next":3,"skipped":0,"log_start":0,"end":3}`) {
		t.Error(out)
	}
	if out := r.all("0", `{"strategy": "last", "count": 1, "base64": true}`); !strings.Contains(out, `"key_base64":"YQ==","value":null,"headers":[]}`) {
		t.Error(out)
	}
}

// TestProducePolledRecords: nothing is lost on the way, whatever is in a record, and
// the response of a poll can be posted as it is.
func TestProducePolledRecords(t *testing.T) {
	r := newRig(t)
	r.create("orders")
	rnd := rand.New(rand.NewPCG(3, 4))
	some := func() []byte {
		switch rnd.IntN(4) {
		case 0:
			return nil
		case 1:
			return []byte(strings.Repeat("é\u2028<\"\\\x00", rnd.IntN(3)))
		}
		b := make([]byte, rnd.IntN(9))
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}
	var want []client.Record
	for i := range 300 {
		rec := client.Record{Timestamp: time.UnixMilli(int64(i)).UTC(), Key: some(), Value: some(), Base64: i%2 == 0}
		for range rnd.IntN(3) {
			rec.Headers = append(rec.Headers, client.Header{Key: string(some()), Value: some()})
		}
		want = append(want, rec)
	}
	written, err := r.client.ProduceTo(t.Context(), "orders", 0, want...)
	if err != nil || len(written) != len(want) || written[299].Offset != 299 {
		t.Fatalf("%d written, %v", len(written), err)
	}
	for _, request := range []string{`{"strategy": "first", "count": 300}`, `{"strategy": "last", "count": 300, "base64": true}`} {
		polled := r.all("0", request)
		var got client.Polled
		if err := json.Unmarshal([]byte(polled), &got); err != nil || len(got.Records) != len(want) {
			t.Fatalf("%d records, %v", len(got.Records), err)
		}
		for i, rec := range got.Records {
			rec.Offset, rec.Base64 = 0, want[i].Base64
			if !reflect.DeepEqual(rec, want[i]) {
				t.Fatalf("record %d: %+v, want %+v", i, rec, want[i])
			}
		}
		if head, out := r.call("POST", producePath, polled); head.StatusCode != http.StatusOK {
			t.Fatal(out)
		}
	}
}

// TestProduceToATopic: records with a key go where Kafka's clients put them, the others
// together anywhere; the response lists the offsets, in the order of the request.
func TestProduceToATopic(t *testing.T) {
	r := newRig(t)
	r.wide(4, nil)
	rs := []client.Record{{Value: []byte("a")}, {Key: []byte("21")}, {Key: []byte("foobar")}, {Value: []byte("b")}, {Key: []byte("21")}, {Key: []byte{}}}
	written, err := r.client.Produce(t.Context(), "orders", rs...)
	if err != nil || len(written) != len(rs) {
		t.Fatal(written, err)
	}
	if written[0].Partition != written[3].Partition || written[4].Offset <= written[1].Offset {
		t.Errorf("written to %+v", written)
	}
	for i, w := range written {
		if rs[i].Key != nil && w.Partition != broker.PartitionOf(rs[i].Key, 4) {
			t.Errorf("key %q went to %d", rs[i].Key, w.Partition)
		}
		got, err := r.client.Poll(t.Context(), "orders", w.Partition, client.Poll{Strategy: "offset", Offset: &w.Offset, Count: 1})
		if err != nil || len(got.Records) != 1 || !bytes.Equal(got.Records[0].Key, rs[i].Key) || !bytes.Equal(got.Records[0].Value, rs[i].Value) || time.Since(got.Records[0].Timestamp) > time.Minute {
			t.Errorf("record %d: %+v, %v", i, got, err)
		}
	}
}

// TestProduceRejections: the limits are those of Kafka clients, and one record that is
// rejected keeps all others from being written.
func TestProduceRejections(t *testing.T) {
	r := newRig(t)
	r.wide(2, map[string]string{"max.message.bytes": "2000", "message.timestamp.after.max.ms": "1000"})
	long := strings.Repeat("x", 1900)
	for _, c := range []struct {
		body, words string
		status      int
	}{
		{`{}`, "records is required: send", 400},
		{`{"records": [{"value": "a"}, {"key": "k", "value": "` + long + long + `"}]}`, "message too large", 413},
		{`{"records": [{"value": "a"}, {"key": "k", "timestamp": 99999999999999}]}`, "message.timestamp.after.max.ms", 400},
		{`{"records": [{"vaule": "a"}]}`, `unknown field "vaule"`, 400},
		{`{"records": [{"key": 7}]}`, "a key must be text or null", 400},
		{`{"records": [{"value_base64": "?"}]}`, "illegal base64", 400},
		{`{"records": [{"value": "a", "value_base64": "YQ=="}]}`, "not both", 400},
		{`{"records": [{"headers": [{"value": "a"}]}]}`, "header 0: key is required", 400},
		{"{\"records\": [{\"value\": \"\xff\"}]}", "base64-encode binary data", 400},
		{`{"records": [{"value": "` + strings.Repeat("x", maxRecords) + `"}]}`, "exceeds 33554432 bytes", 413},
	} {
		got, out := r.call("POST", "/v1/topics/orders/produce", c.body)
		var p client.Problem
		if err := json.Unmarshal([]byte(out), &p); err != nil || got.StatusCode != c.status || !strings.Contains(p.Detail, c.words) || p.Retryable {
			t.Errorf("%.60s: %d %s", c.body, got.StatusCode, out)
		}
	}
	for _, partition := range []string{"0", "1"} {
		if out := r.all(partition, `{"strategy": "first"}`); !strings.Contains(out, `"records":[]`) {
			t.Errorf("partition %s has %s", partition, out)
		}
	}
	if got, out := r.call("POST", "/v1/topics/orders/produce", r.all("0", `{"strategy": "first"}`)); got.StatusCode != http.StatusOK || out != "{\"records\":[]}\n" {
		t.Errorf("nothing at all: %d %s", got.StatusCode, out)
	}
	many := make([]client.Record, 5)
	for i := range many {
		many[i].Value = []byte(long)
	}
	if written, err := r.client.ProduceTo(t.Context(), "orders", 1, many...); err != nil || written[4].Offset != 4 {
		t.Errorf("more than a batch may have: %v, %v", written, err)
	}
}

// TestProducedInPart: one of two partitions fails during the request, and the response lists the
// written records.
func TestProducedInPart(t *testing.T) {
	r := newRig(t)
	r.wide(2, nil)
	r.disk.Add(fsys.Fault{Kinds: fsys.OpWrite, Name: "-1/h1", Err: syscall.EIO, Times: 1})
	rs := []client.Record{{Key: []byte("a")}, {Key: []byte("b")}, {Key: []byte("c")}, {Key: []byte("d")}}
	_, err := r.client.Produce(t.Context(), "orders", rs...)
	var p *client.Problem
	if !errors.As(err, &p) || p.Status != http.StatusServiceUnavailable || p.Retryable || len(p.Records) != len(rs) || !strings.Contains(p.Detail, "resend the others") {
		t.Fatalf("%+v", err)
	}
	for i, w := range p.Records {
		if w.Partition != broker.PartitionOf(rs[i].Key, 2) || (w.Offset >= 0) != (w.Partition == 0) {
			t.Errorf("record %d: %+v", i, w)
		}
	}
}

// TestClaimsKeepNoProducerWaiting: requests that declare a large body and send it slowly leave
// memory for others.
func TestClaimsKeepNoProducerWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := bareRig(t)
		r.create("orders")
		var slow sync.WaitGroup
		defer slow.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 20 {
			in, out := io.Pipe()
			defer out.Close()
			req := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/topics/orders/produce", in)
			req.Header.Set("Content-Type", "application/json")
			req.ContentLength = maxRecords
			slow.Go(func() { r.server.Handler().ServeHTTP(httptest.NewRecorder(), req) })
			slow.Go(func() { _, _ = out.Write(make([]byte, bodyStep+1)) })
		}
		synctest.Wait()
		before := time.Now()
		if _, err := r.client.Produce(ctx, "orders", client.Record{Value: make([]byte, 1<<19)}); err != nil || time.Since(before) > 0 {
			t.Errorf("%v after %v", err, time.Since(before))
		}
	})
}
