package broker_test

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestSetAsideRenamesOnlyUnknownPartitions(t *testing.T) {
	bare, short, unknown := tiers.TopicID{1}, tiers.TopicID{2}, tiers.TopicID{3}
	files := mem.New()
	for _, id := range []tiers.PartitionID{{Topic: bare}, {Topic: short}, {Topic: short, Index: 1}, {Topic: unknown}} {
		if err := files.MkdirAll(broker.PartitionDir("/data", id), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	topics := []control.Topic{{ID: bare}, {ID: short, Partitions: make([]control.Partition, 1)}}
	got, err := broker.SetAside(files, "/data", topics, ".old")
	if want := []string{short.Hex() + "-1", unknown.Hex() + "-0"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
