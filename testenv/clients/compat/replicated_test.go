package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

// BenchmarkReplicated produces 1 KiB records with acks=all to 6 partitions with three replicas.
//
// Measured on two idle cores with -benchtime 1x: Strandline reaches 175 MiB/s with ack=os and 220 with
// ack=fsync.
func BenchmarkReplicated(b *testing.B) {
	requireJava(b)
	pg, bucket, controller := pgsrv.Start(b), b.TempDir(), free(b)
	kafka, ours := contender{name: "Apache Kafka"}, contender{name: "Strandline"}
	for id := 1; id <= 3; id++ {
		node := binary.Serve(b, binary.Options{Path: binary.Build(b), Config: fmt.Sprintf(
			"node: {id: %d}\ndata_dir: %q\ncontrol: %q\nbucket: dir:%s\ntopics: {defaults: {min_insync_replicas: 2}}\n", id, b.TempDir(), pg.URL("bench"), bucket)})
		ours.addr, ours.pid = node.Kafka, node.Pid()
		kafka.addr, kafka.pid, _ = apacheNode(b, id, controller, "default.replication.factor=3\nmin.insync.replicas=2\n")
	}
	all := []contender{kafka, ours.with("strandline.ack=os"), kafka.with("flush.messages=1"), ours.with("strandline.ack=fsync")}
	seen := inTurns(b, "replicated", all, rounds, func(c contender, topic string) []float64 {
		c.createReplicated(b, topic)
		records := fmt.Sprint(scaled(bulk))
		mib, _, _, _ := c.bench(b, binary.Build(b), "produce", "--topic", topic, "--records", records, "--cleanup")
		return []float64{mib}
	})
	for i, c := range all {
		b.Logf("| %s | %v MiB/s |", c.name, seen[i][0])
	}
}

func (c contender) createReplicated(b *testing.B, topic string) {
	b.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		b.Fatal(err)
	}
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(b.Context(), 6, 3, c.configs(), topic)
	for i := 0; i < 6 && err == nil; i++ { // waits until the followers fetch
		err = cl.ProduceSync(b.Context(), &kgo.Record{Topic: topic}).FirstErr()
	}
	if err != nil {
		b.Fatalf("%s: %v", c.name, err)
	}
}
