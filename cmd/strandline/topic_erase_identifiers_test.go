package main

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// firstSchema is the framing of the schema of avroShell.
const firstSchema = "\x00\x00\x00\x00\x01"

// avroShell returns a shell whose registry has a record with the decimal field id.
func avroShell(t *testing.T) *shell {
	t.Helper()
	registry := srfake.New()
	t.Cleanup(registry.Close)
	registry.SeedSchema("R", 1, 1, sr.Schema{Schema: `{"type": "record", "name": "R", "fields": [
		{"name": "id", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10}}]}`})
	return newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
}

func TestEraseReadsADecimalAsItsNumber(t *testing.T) {
	s := avroShell(t)
	const is42, is13362, is7 = firstSchema + "\x02*", firstSchema + "\x0442", firstSchema + "\x02\x07"
	s.fill("c", "--set strandline.value.format=avro", keyed("a", is42), keyed("b", is13362), keyed("c", is7))
	const request = "topic erase c --field id --keys-file - --yes --wait"
	s.with("42").expect(0, request, "is complete: erased 1 record")
	s.with("07").expect(0, request+" --key-encoding hex", "is complete: erased 1 record")
	s.holds("1:" + is13362)
}

func TestDryRunLeadsToACompleteErase(t *testing.T) {
	s := avroShell(t)
	const start = "\x00\x00\x01\xa3\x00\x00\x00\x00"
	s.fill("db.customers", "", keyed(firstSchema+"\x02*", `{"after":{"id":42}}`),
		keyed(firstSchema+"\x02*", `{"before":{"id":42}}`), client.Record{Key: []byte(firstSchema + "\x02*")})
	s.fill("db.products", "", keyed("p", `{"price":42}`))
	s.fill("c", "--set diskless.enable=true", keyed("42"+start, "a"), keyed("421"+start, "b"))
	const request = "topic erase c:key --topic-prefix db. --field after.id --keys-file - "
	const targets = "c:key c:key=window db.customers:field=after.id db.customers:field=before.id " +
		"db.customers:key=schema:id"
	const dismissal = " --dismiss db.products:field=price"
	s.with("42").expect(1, request+"--dry-run", "adds: "+targets+" name a place", "add:"+dismissal)
	s.with("42").expect(1, request+"--yes c:key=windows", "must be a format")
	s.with("42").expect(1, request+"--yes --dismiss products", "no topic of the request")
	s.with("42").expect(0, request+"--yes --wait "+targets+dismissal, "is complete: erased 4 records",
		"dismissed: db.products:field=price has a listed number in 1 record")
	s.holds("1:b")
	if r := s.awaitReceipt(client.EraseReceipt.Ended); !r.Searched || len(r.Topics[2].Warnings) != 1 {
		t.Errorf("the receipt: %+v", r)
	}
}

func TestSearchIgnoresTheOlderRecordsOfAnErasedKey(t *testing.T) {
	s := newShell(t)
	s.fill("c", "--set cleanup.policy=compact", keyed("k", `{"old": "ana"}`), keyed("k", `{"new": "ana"}`))
	s.with("ana").expect(0, "topic erase c --field new --keys-file - --yes --wait", "is complete", "1 other record")
}

func TestServerReportsNearMatchesWithoutTheCommand(t *testing.T) {
	s, _ := eraseShell(t, "ana", "Ana", "cust-8")
	keys := strings.NewReader("ana\n\"cust-8\"")
	if _, err := client.New(s.admin, nil).StartErase(t.Context(), "c", keys, client.EraseOptions{}); err != nil {
		t.Fatal(err)
	}
	s.expect(1, "topic erase c --status --wait", "is incomplete: erased 1 record", "c:key differs", "in 2 records")
	s.with("ANA").expect(0, "topic erase c --keys-file - --yes --wait --literal", "is complete: erased 0 records")
	s.with("ANA").expect(0, "topic erase c --keys-file - --yes --wait --ignore-case", "is complete: erased 1 record")
	s.holds("2:cust-8")
}

type lockedBucket struct{ remote.Bucket }

func (lockedBucket) Settings(context.Context) (remote.Settings, error) { //nolint:unparam // as in the drivers
	return remote.Settings{Lock: &remote.ObjectLock{Mode: "COMPLIANCE", Years: 7}}, nil
}

func TestEraseNamesTheObjectLock(t *testing.T) {
	s := newShellWith(t, func(_ *gateway.Config, d *gateway.Deps) { d.Bucket = lockedBucket{memory.New()} })
	s.fill("c", "", keyed("ana", "v"))
	s.with("ana").expect(0, "topic erase c:key --keys-file - --yes --wait", "7-year period in compliance mode")
}
