package local

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestSwappedDirectories: the directory of another partition of the same topic is rejected. A
// metadata file without a partition index, as in Kafka's format, is completed.
func TestSwappedDirectories(t *testing.T) {
	fs := mem.New()
	must(t, fs.MkdirAll("/p", dirPerm))
	o := Options{FS: fs, Dir: "/p", ID: tiers.PartitionID{Topic: topicA, Index: 0}, Gen: 1, Log: hclog.NewNullLogger()}
	claim := func(o Options) error { return (&opening{Log: &Log{o: o}}).claimDir() }
	must(t, claim(o))
	must(t, claim(o))
	other := o
	other.ID.Index = 1
	if err := claim(other); tiers.KindOf(err) != tiers.InconsistentTopicID {
		t.Fatal("the directory of partition 0 was taken for partition 1:", err)
	}
	m, err := decodeMetadata([]byte("version: 0\ntopic_id: " + topicA.String() + "\nhistory_gen: 1\n"))
	if err != nil || m.index != -1 {
		t.Fatal(m, err)
	}
}
