package compat

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestEraseCustomersInDebeziumsAvro(t *testing.T) {
	dir, registry := t.TempDir(), srfake.New()
	t.Cleanup(registry.Close)
	e := ecosystemOn(t, dir+"/data", "dir:"+dir+"/bucket", fmt.Sprintf("schema_registry: {url: %q}", registry.URL()))
	s := shop{ecosystem: e, admin: client.New(e.node.Admin, nil)}
	kept := map[string][]int64{
		"shop.public.customers": {4},
		"shop.public.products":  {0},
		"shop.public.orders":    {3, 4, 5, 6}, // the tombstone at 3 has only an order's number
	}
	for topic := range kept {
		s.create(topic, map[string]*string{"file.delete.delay.ms": new("0"), "strandline.value.format": new("avro")})
	}
	write := exec.CommandContext(s.ctx, "../python/.venv/bin/python", "../python/debezium_avro.py", s.addr, registry.URL())
	if out, err := write.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	args := []string{
		"--topic-prefix", "shop", "shop.public.customers:field=after.id", "shop.public.orders:field=after.customer_id",
	}
	for _, topic := range s.erase(append(args, "--dry-run")...).Topics {
		args = append(args, topic.Suggested...)
	}
	r := s.erase(slices.Concat(args, []string{"--dismiss", "shop.public.products", "--yes", "--wait"})...)
	if r.State != client.EraseComplete || !r.Searched {
		t.Fatalf("the request for %v is %s: %v", args, r.State, r.Blocked)
	}
	for topic, want := range kept {
		page, err := s.admin.Poll(s.ctx, topic, 0, client.Poll{Strategy: "first", Count: 100})
		s.must(err)
		var got []int64
		for _, record := range page.Records {
			got = append(got, record.Offset)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after the request for %v, %s has the offsets %v, want %v", args, topic, got, want)
		}
	}
	s.wantErased(dir)
}
