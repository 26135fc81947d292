package main

import (
	"encoding/binary"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestEraseFindsAKeyOfAnySubjectAmongNumbers(t *testing.T) {
	registry := srfake.New()
	defer registry.Close()
	registry.SeedSchema("shop.Customer", 1, 1, sr.Schema{
		Schema: `{"type": "record", "name": "Customer", "fields": [{"name": "id", "type": "long"}]}`,
	})
	var requests atomic.Int64
	registry.Intercept(func(http.ResponseWriter, *http.Request) bool { requests.Add(1); return false })
	s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
	var records []client.Record
	for i := range uint64(500) {
		records = append(records, keyed(string(binary.BigEndian.AppendUint64(nil, (i+1)<<32)), "v"))
	}
	const request = " --keys-file - --yes --wait"
	s.fill("numbers", "", records...)
	s.with("20000").expect(0, "topic erase numbers:key=long"+request, "is complete")
	if n := requests.Load(); n > 40 {
		t.Errorf("the registry got %d requests", n)
	}

	avro := binary.AppendVarint([]byte{0, 0, 0, 0, 1}, 20000) // as long as a Long
	s.fill("c", "", append(records, keyed(string(avro), "v"))...)
	s.with("20000").expect(1, "topic erase c:key=long"+request, "is incomplete", "c:key=schema:id")
}
