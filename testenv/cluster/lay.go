package cluster

import (
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Value returns the record that Lay writes at an offset and leader epoch, so two logs match
// exactly where their epochs do.
func Value(o tiers.Offset, e tiers.LeaderEpoch) string { return fmt.Sprintf("%d of epoch %d", o, e) }

// Lay replaces a stopped node's replica with records of lineage l, up to end.
func (c *Cluster) Lay(id tiers.NodeID, topic string, index int32, l tiers.Lineage, end tiers.Offset) {
	c.t.Helper()
	if c.running(id) != nil {
		c.t.Fatalf("node %d is running: stop it first", id)
	}
	m := c.machines[id]
	part, row := c.Row(topic, index)
	dir := broker.PartitionDir(m.dir, part)
	c.must(m.fs.RemoveAll(dir))
	disk, err := local.OpenDisk(m.fs, m.dir, c.o.Log)
	c.must(err)
	start := end
	if len(l) > 0 {
		start = l[0].Start
	}
	log, _, err := local.Open(local.Options{
		FS: m.fs, Dir: dir, ID: part, Name: tiers.TopicPartition{Topic: topic, Partition: index}, Gen: row.Gen, Config: local.Config{SegmentBytes: 1 << 20},
		Disk: disk, Empty: local.Start{LogStart: start, At: start}, Now: time.Now, Log: c.o.Log,
	})
	c.must(err)
	for o := start; o < end; o++ {
		b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte(Value(o, l.EpochFor(o)))}})
		c.must(err)
		batch.Stamp(b, o, l.EpochFor(o))
		h, err := batch.Parse(b)
		c.must(err)
		c.must(log.Append(b, []batch.Header{h}))
	}
	c.must(log.Close())
	c.must(disk.Close())
}
