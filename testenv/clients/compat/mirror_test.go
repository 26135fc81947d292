package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
)

// withApache returns e with a client of a new Kafka broker, and that broker's process ID.
func (e ecosystem) withApache(properties string) (_ ecosystem, pid int) {
	e.addr, pid, _ = apacheNode(e.T, 1, free(e), properties)
	client, err := kgo.NewClient(kgo.SeedBrokers(e.addr))
	e.must(err)
	e.Cleanup(client.Close)
	e.client = client
	return e, pid
}

// An inherited diskless.enable needs no configuration. A topic's own Strandline settings need the
// exclusion of docs/guide/migration.md.
func TestEcosystemMirrorMakerToKafka(t *testing.T) {
	source := newEcosystem(t)
	source.addr = binary.Serve(t, binary.Options{Path: binary.Build(t), Config: fmt.Sprintf(
		"data_dir: %q\nbucket: %q\ntopics: {accept_any_replication: true, defaults: {diskless_enable: true}}\n",
		filepath.Join(t.TempDir(), "data"), "dir:"+t.TempDir())}).Kafka
	client, err := kgo.NewClient(kgo.SeedBrokers(source.addr))
	source.must(err)
	defer client.Close()
	source.client = client
	source.create("inherited", map[string]*string{"retention.ms": new("7200000")})
	source.create("own", map[string]*string{"diskless.enable": new("true"), "strandline.ack": new("os")})
	source.produce("inherited", "a", "b")
	source.produce("own", "c")
	target, _ := source.withApache("")

	page, err := os.ReadFile("../../../docs/guide/migration.md")
	source.must(err)
	target.java("org.apache.kafka.connect.mirror.MirrorMaker", target.file(`clusters=plain,excluding,target
plain.bootstrap.servers=%s
excluding.bootstrap.servers=%[1]s
target.bootstrap.servers=%s
plain->target.enabled=true
plain->target.topics=inherited
excluding->target.enabled=true
excluding->target.topics=own
excluding->target.%s
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
plugin.discovery=service_load
`, source.addr, target.addr, find(t, page, `(config\.properties\.exclude *=.*)`)), "--clusters", "target")
	target.consume("plain.inherited", "a", "b")
	target.consume("excluding.own", "c")
	configs, err := kadm.NewClient(target.client).DescribeTopicConfigs(target.ctx, "plain.inherited")
	target.must(err)
	for _, c := range configs[0].Configs {
		if c.Key == "retention.ms" && c.MaybeValue() != "7200000" {
			t.Errorf("the mirror has retention.ms=%s", c.MaybeValue())
		}
	}
}
