package released

import (
	"archive/zip"
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	batchRecords = 5
	firstTime    = 1_700_000_000_000 // timestamp of offset 0; each later offset adds a second
	password     = "fixture-password"
)

// fixtureRecord is the record at an offset of any topic in the fixture.
func fixtureRecord(topic string, offset int64) batch.Record {
	return batch.Record{
		Offset: tiers.Offset(offset), Timestamp: firstTime + 1000*offset,
		Key: fmt.Append(nil, "key-", offset), Value: fmt.Append(nil, topic, "-", offset),
		Headers: []batch.RecordHeader{{Key: "topic", Value: []byte(topic)}},
	}
}

// fixtureBatch is the idempotent batch at a base offset. Consecutive batches use different codecs.
func fixtureBatch(t *testing.T, topic string, base int64) []byte {
	t.Helper()
	var records []batch.Record
	for i := range int64(batchRecords) {
		records = append(records, fixtureRecord(topic, base+i))
	}
	b, err := batch.Builder{Codec: batch.Codec(base / batchRecords % 5), ProducerID: 7, BaseSequence: int32(base)}.Build(records)
	must(t, err)
	return b
}

// withMaxTimestamp overwrites the max timestamp in the header of a batch.
func withMaxTimestamp(t *testing.T, b []byte, timestamp int64) []byte {
	t.Helper()
	var parsed kmsg.RecordBatch
	must(t, parsed.ReadFrom(b))
	parsed.MaxTimestamp = timestamp
	parsed.CRC = int32(crc32.Checksum(parsed.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	return parsed.AppendTo(nil)
}

// node is the addresses of a running node.
type node struct {
	t            *testing.T
	kafka, admin string
}

func serve(t *testing.T, dir string) (node, *binary.Process) {
	t.Helper()
	config := fmt.Sprintf("data_dir: %s/data\nbucket: dir:%[1]s/bucket\ngroups: {offsets_retention: 876000h}\n", dir)
	p := binary.Serve(t, binary.Options{Path: binary.Build(t), Config: config})
	return node{t, p.Kafka, p.Admin}, p
}

func (n node) run(command string) string {
	n.t.Helper()
	return run(n.t, append(strings.Fields(command), "--admin", n.admin)...)
}

// produce appends a batch to partition 0.
func (n node) produce(topic string, b []byte) {
	n.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.kafka))
	must(n.t, err)
	defer cl.Close()
	meta, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(n.t.Context(), cl)
	must(n.t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: meta.Topics[0].TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}
	resp, err := req.RequestWith(n.t.Context(), cl.SeedBrokers()[0])
	must(n.t, err)
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		n.t.Fatalf("produce to %s: error %d: %s", topic, p.ErrorCode, *p.ErrorMessage)
	}
}

func (n node) fill(topic string, from, end int64) {
	n.t.Helper()
	for base := from; base < end; base += batchRecords {
		n.produce(topic, fixtureBatch(n.t, topic, base))
	}
}

func (n node) upload(topic string) {
	n.t.Helper()
	for _, verb := range []string{"roll", "copy", "retain"} {
		n.run("topic " + verb + " " + topic)
	}
}

// TestGenerateFixture writes node.zip: a policy module, and the data directory and bucket
// after a clean stop ("stopped") and after more writes and a kill ("killed"). Nothing in it expires.
func TestGenerateFixture(t *testing.T) {
	out, root, project := generateInto(t), t.TempDir(), filepath.Join(t.TempDir(), "keep")
	run(t, "policy", "new", "--lang", "as", project)
	run(t, "policy", "build", project)
	must(t, os.Rename(project+"/keep.wasm", root+"/keep.wasm"))
	must(t, os.WriteFile(project+"/password", []byte(password), 0o600))
	must(t, os.MkdirAll(root+"/killed", 0o700))

	n, p := serve(t, root+"/killed")
	n.run("policy push " + root + "/keep.wasm")
	n.run("user create alice --password-file " + project + "/password")
	for _, topic := range []string{
		"tiered --partitions 2 --set local.retention.bytes=0", "trimmed", "purged", "deleted",
		"compacted --set cleanup.policy=compact", "held --set strandline.legal.hold=true",
		`policy --set strandline.retention.policy=keep --set strandline.retention.policy.config={"expire_ms":-1}`,
	} {
		n.run("topic create --set retention.ms=-1 " + topic)
		name := strings.Fields(topic)[0]
		n.fill(name, 0, 10)
		n.upload(name)
	}
	writeWrongHeaders(n)
	n.run("topic trim trimmed/0 --to 3 --yes")
	n.run("topic delete deleted --yes")
	n.run("topic purge purged --yes")
	n.fill("purged", 0, 5)
	n.upload("purged")
	n.fill("tiered", 10, 20)
	must(t, p.Stop(t.Context()))

	n, p = serve(t, root+"/killed") // in the next leader epoch
	n.fill("tiered", 20, 30)
	n.upload("tiered")
	n.run("topic config tiered --set local.retention.bytes=-2")
	n.fill("tiered", 30, 35)
	n.run("group reset-offsets billing --topic tiered/0 --to 12 --yes")
	must(t, p.Stop(t.Context()))
	must(t, os.CopyFS(root+"/stopped", os.DirFS(root+"/killed")))

	n, p = serve(t, root+"/killed")
	n.upload("tiered")
	n.fill("tiered", 35, 40)
	p.Kill()

	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	must(t, w.AddFS(os.DirFS(root)))
	must(t, w.Close())
	must(t, os.WriteFile(filepath.Join(out, "node.zip"), archive.Bytes(), 0o600))
}

// writeWrongHeaders stores batches whose max timestamp is missing or too low, which the
// release accepted. Each topic has one closed segment with offsets 0 to 9.
func writeWrongHeaders(n node) {
	for name, timestamp := range map[string]int64{"missing": -1, "understated": 1000} {
		remote, local := name+"-remote", name+"-local"
		n.run("topic create --set retention.ms=-1 " + remote)
		n.run("topic create --set retention.ms=-1 --set remote.storage.enable=false " + local)
		for _, topic := range []string{remote, local} {
			n.produce(topic, withMaxTimestamp(n.t, fixtureBatch(n.t, topic, 0), timestamp))
			n.produce(topic, withMaxTimestamp(n.t, fixtureBatch(n.t, topic, 5), timestamp))
		}
		n.run("topic roll " + local)
		n.run("topic config --set local.retention.bytes=0 " + remote)
		n.upload(remote)
	}
}
