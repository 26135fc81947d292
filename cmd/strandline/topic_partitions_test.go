package main

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestAddPartitions(t *testing.T) {
	s := newShell(t)
	s.shows("could grow to 9", "topic", "add-partitions", "orders", "--total", "9", "--check-only")
	s.shows("now has 3", "topic", "add-partitions", "orders", "-n", "1")
	s.with("a").must("topic", "produce", "orders/2")
	s.rejected(1, "3", "topic", "add-partitions", "orders", "--total", "2")
	s.rejected(2, "either", "topic", "add-partitions", "orders", "--total", "4", "-n", "1")
}

func TestSizesAndLag(t *testing.T) {
	s := newShell(t)
	wantMatches(t, s.must("topic", "list"), `orders +2 +\S+ +276 B +276 B +138 B`)
	s.must("group", "reset-offsets", "g", "--topic", "orders", "--to", "1", "--yes")
	s.with("a\nb").must("topic", "produce", "orders/1")
	wantMatches(t, s.must("group", "list"), `\ng .* 5\n`)
	metrics, err := client.New(s.admin, nil).Metrics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	wantMatches(t, metrics, `group_lag{group="g",topic="orders"} 5\n`, `topic_end_offsets{topic="orders"} 6\n`, `topic_tier_bytes{tier="remote",topic="orders"} 138\n`)
}
