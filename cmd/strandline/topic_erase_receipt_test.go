package main

import (
	"encoding/binary"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// fill creates a topic with one partition and the given records.
func (s *shell) fill(topic, settings string, records ...client.Record) {
	s.t.Helper()
	s.expect(0, "topic create "+topic+" --set file.delete.delay.ms=0 "+settings)
	if _, err := client.New(s.admin, nil).ProduceTo(s.t.Context(), topic, 0, records...); err != nil {
		s.t.Fatal(err)
	}
}

func keyed(key, value string) client.Record {
	return client.Record{Key: []byte(key), Value: []byte(value)}
}

// awaitReceipt returns the newest receipt once reached holds for it.
func (s *shell) awaitReceipt(reached func(client.EraseReceipt) bool) client.EraseReceipt {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		all := decode[client.EraseReceipts](s.t, s.must("topic", "erase", "--status", "--json")).Requests
		if last := all[len(all)-1]; reached(last) {
			return last
		} else if time.Since(began) > time.Minute {
			s.t.Fatalf("the receipt stays %+v", last)
		}
	}
}

func TestEraseACustomerFromSeveralTopics(t *testing.T) {
	s, write := eraseShell(t, "4711", "4712")
	s.fill("shop.orders", "", keyed("1", `{"by": 4711}`), keyed("2", `{"by": "4711"}`), keyed("3", `{"by": 47110}`),
		keyed("4711", `{}`), keyed("5", ""), client.Record{Value: []byte(`{"to": ["x", 4711]}`)})
	s.fill("shop.carts", "--set cleanup.policy=compact", keyed("1", `{"by": 1}`), keyed("1", `{"by": 4711}`))
	s.fill("audit", "", keyed("4711", "text"), client.Record{Headers: []client.Header{
		{Key: "who", Value: []byte("4711")}, {Key: "who", Value: []byte("other")},
	}})
	keys, file := " --keys-file "+write("keys", "4711\nnobody"), filepath.Join(t.TempDir(), "receipt.json")
	request := "topic erase c:key audit:header=who --topic-prefix shop. --field by --field to[*]" + keys

	s.expect(2, "topic erase --field by"+keys, "TOPIC is missing")
	s.expect(2, "topic erase c:by"+keys, "key, field=PATH or header=NAME")
	s.expect(2, "topic erase c:key --field by"+keys, "apply only to topics without a colon")
	s.expect(2, "topic erase c audit --key-prefix 4"+keys, "either files of keys or one --key-prefix")
	s.expect(1, "topic erase c --field by --key-prefix 4 --yes", "compared only with keys")
	s.expect(1, request+" --yes missing", "no such topic")
	s.expect(1, request+" --yes --topic-prefix shops", "no topic begins")
	s.expect(1, request+" --yes --receipt "+file+"/x", "create the receipt")
	s.expect(2, request+" --receipt "+file, "would remove 6 records from 4 topics", "1 other record", "pass --yes")
	s.expect(0, "topic erase shop.orders --field buy --dry-run"+keys, "no record of shop.orders has a field buy")
	s.expect(0, "topic erase c audit --key-prefix 471 --dry-run", "would remove 3 records from 2 topics")
	s.expect(1, "topic erase shop.orders --field by --dry-run --keys-file "+write("csv", "4711,x"), "would match 2")
	s.expect(0, "topic erase --status", "no erase request has a receipt")
	if _, err := os.Stat(file); err == nil {
		t.Error("there is a receipt without a request")
	}

	s.expect(0, request+" --dry-run", "would be incomplete: audit:key", "would be incomplete: shop.orders:key")
	request += " --dismiss audit:key --dismiss shop.*"
	s.expect(0, request+" --yes --list-unmatched --receipt "+file, "is complete: erased 6 records from 4 topics",
		"shop.orders by field by or field to[*]: 3 records", "1 of 2 keys matched no record", "keys:2")
	text, err := os.ReadFile(file)
	r := decode[client.EraseReceipt](t, string(text))
	if err != nil || strings.Contains(string(text), "nobody") || r.State != client.EraseComplete || r.OtherRecords != 1 ||
		r.RequestedBy == "" || r.EndedAt.IsZero() || *r.Topics[3].Partitions[0].EndOffset != 6 || len(r.Remaining) != 2 {
		t.Errorf("the receipt: %s, %v", text, err)
	}
	if again := s.must("topic", "erase", "--status", "--request", r.ID, "--json"); again != string(text) {
		t.Errorf("the receipt has become %s", again)
	}
	s.expect(1, request+" --yes --receipt "+file, "is not this request's receipt")
	s.expect(1, "topic erase --status --request none --receipt "+file, "is not this request's receipt")
	s.expect(0, "topic erase --status --request "+r.ID+" --receipt "+file, "is complete")
	s.holds("1:4712")
	s.expect(0, "topic erase audit --status", "erased 1 record from audit", "--request "+r.ID)
	s.expect(1, "topic erase --status --request none", "no erase request")
	if got := s.must("topic", "consume", "shop.orders", "--json"); strings.Count(got, "\n") != 3 {
		t.Errorf("the orders: %s", got)
	}
}

func TestEraseFailsForUndecodableRecordsUnlessAccepted(t *testing.T) {
	s := newShell(t)
	s.fill("c", "", keyed("1", `{"id": 7}`), keyed("2", `{"id": 7`), keyed("3", `{"id": [7]}`), keyed("4", `{"id": 8}`))
	const request = "topic erase c --field id --keys-file - "
	s.with("7").expect(0, request+"--dry-run", "2 records could not be decoded", "--accept-undecodable")
	s.with("7").expect(1, request+"--yes --wait", "is incomplete: erased 1 record", "offsets 1 to 2", "not valid JSON")
	s.expect(1, "topic erase c --status --wait", "incomplete")
	s.with("7").expect(0, request+"--yes --wait --accept-undecodable", "is complete", "not removed: 2 records of c")
	s.holds(`1:{"id": 7`, `2:{"id": [7]}`, `3:{"id": 8}`)
}

func TestEraseOutlastsChangesMidway(t *testing.T) {
	registry := srfake.New()
	defer registry.Close()
	// No subject has the name of the topic, so the node first needs the schema for a rewrite.
	registry.SeedSchema("s", 1, 1, sr.Schema{
		Schema: `{"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]}`,
	})
	registry.SeedSchema("typed-value", 1, 2, sr.Schema{Schema: `{"type": "record", "name": "E", "fields": []}`})
	var down atomic.Bool
	registry.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		refused := down.Load() && strings.HasPrefix(r.URL.Path, "/schemas/ids/")
		if refused {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return refused
	})
	s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
	avro := func(id int64) client.Record {
		return client.Record{Value: binary.AppendVarint([]byte{0, 0, 0, 0, 1}, id)}
	}
	for _, topic := range []string{"c", "deleted", "typed"} {
		s.fill(topic, "--set strandline.value.format=avro", avro(7), avro(8))
	}
	const typed = "topic erase typed --keys-file - --yes --skip-count --wait --field "
	s.with("7").expect(1, typed+"di", "no schema of the topic has the field di")
	s.with("7").expect(0, typed+"id", "erased 1 record") // the records have another schema than typed-value

	down.Store(true)
	const request = "topic erase c deleted --field id --keys-file - --yes"
	s.with("7").expect(1, request, "nothing was erased", "registry is unavailable")
	s.with("7").expect(0, request+" --skip-count", "follow it with `strandline topic erase --status --request")
	r := s.awaitReceipt(func(r client.EraseReceipt) bool {
		return strings.Contains(strings.Join(r.Waiting, ""), "registry is unavailable")
	})
	s.expect(0, "topic config c --set strandline.value.format=json --yes")
	s.expect(0, "topic delete deleted --yes")
	down.Store(false)
	s.expect(1, "topic erase --status --wait --request "+r.ID, "is incomplete: erased 1 record",
		"topic deleted: the topic was deleted")
	s.holds("1:\x00\x00\x00\x00\x01\x10")
}

func TestSwitchTakesSeveralTopics(t *testing.T) {
	s := newShell(t)
	s.fill("c", "", keyed("k", "v"))
	s.expect(2, "topic switch", "TOPIC is missing")
	s.expect(2, "topic switch c orders --force-phase2 --partition 0", "take one topic")
	s.expect(1, "topic switch c missing orders", "no topic was switched", "missing")
	s.expect(1, "topic switch c missing --dry-run", "topic c can be switched", "missing: ")
	s.expect(0, "topic switch c orders c --wait", "topic c now uses", "topic orders now uses")
	s.expect(0, "topic switch c orders", "topic c already uses", "topic orders already uses")
	out := s.must("topic", "switch", "c", "orders", "--status", "--json")
	if got := decode[struct{ Topics []client.SwitchStatus }](t, out).Topics; len(got) != 2 || !got[1].Done {
		t.Errorf("the status: %s", out)
	}
}

func TestEraseNamesKeysAndSchemasThatItCannotMatch(t *testing.T) {
	registry := srfake.New()
	defer registry.Close()
	for version, name := range []string{"email", "email_address"} {
		registry.SeedSchema("renamed-value", version+1, version+1, sr.Schema{
			Schema: `{"type": "record", "name": "R", "fields": [{"name": "` + name + `", "type": "string"}]}`,
		})
	}
	s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
	s.fill("plain", "", keyed("3", "a"))
	s.fill("framed", "", keyed("\x00\x00\x00\x00\x04\x023", "a"))
	s.fill("renamed", "--set strandline.value.format=avro",
		keyed("a", "\x00\x00\x00\x00\x01\x023"), keyed("b", "\x00\x00\x00\x00\x02\x023"))
	const try = "topic erase --keys-file - --dry-run "
	s.with("3").expect(1, try+"plain framed", "the keys of framed begin with a zero byte")
	s.with("3").expect(1, try+"framed", "the keys of framed begin with a zero byte")
	s.with("3").expect(0, try+"plain framed --literal")
	const warning = "the field email is missing from schema 2, so the records of renamed with that schema stay"
	s.with("3").expect(0, try+"renamed --field email", "1 record", warning)
	out := s.with("3").must(strings.Fields(try + "renamed --field email --field email_address")...)
	if strings.Contains(out, "warning") || !strings.Contains(out, "2 records") {
		t.Errorf("with both names:\n%s", out)
	}
}
