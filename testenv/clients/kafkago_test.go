package clients

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/clients/internal/past"
)

// kafkaGoSkips gives the reason for each of kafka-go's tests that is left out.
var kafkaGoSkips = map[string]string{
	"Test(Alter|Describe)UserScramCredentials": "they store a salted password of a length that no password yields",
	"TestUnsupportedSASLMechanism":             "it needs the SASL listener of kafka-go's Compose file",
	"TestWriter/.*SASL.*":                      "it needs that listener and its users",
	"TestConn/test_delete_topics.*": "their Metadata request recreates the topic, " +
		"which Strandline completes before it responds",
	"TestConn/test_join_group_with_an_invalid_groupID": "its session timeout is invalid too, and is reported first",
	"TestReaderConsumerGroup/consumer_group_rebalance": "it expects two readers to get equal shares of three " +
		"partitions, and fails against Apache Kafka too",
	"TestReaderConsumerGroup/(verify_offset_committed.*|consumer_group_commits_on_close)": "their helper " +
		"getOffsets calls a nil function before it contacts a broker",
}

// TestClientsKafkaGoSuite runs kafka-go's own tests. They use fixed addresses such as localhost:9092, where a
// developer may have a real broker, so this test repeats itself in a network namespace.
func TestClientsKafkaGoSuite(t *testing.T) {
	if os.Getenv("STRANDLINE_TEST_CLIENTS") == "" {
		t.Skip("run make clients")
	}
	t.Parallel()
	n := &node{TB: t, Process: &binary.Process{}, ctx: t.Context()}
	if suite := os.Getenv("KAFKA_GO_SUITE"); suite != "" {
		n.runKafkaGoSuite(suite, os.Getenv("KAFKA_GO_SOURCE"), os.Getenv("KAFKA_GO_BROKER"))
		return
	}
	isolated := []string{"--map-root-user", "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	if out, err := exec.CommandContext(n.ctx, "unshare", isolated...).CombinedOutput(); err != nil {
		t.Skipf("needs unshare, ip and the right to create a network namespace: %v: %s", err, out)
	}
	const module = "github.com/segmentio/kafka-go"
	suite := n.build("test", module, "-c")
	source := n.must(command{dir: "golang", path: "go", args: []string{"list", "-f", "{{.Dir}}", module}})
	stdout, stderr, err := n.try(command{
		path: "unshare", args: append(isolated, os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$"),
		env: []string{
			"KAFKA_GO_SUITE=" + suite, "KAFKA_GO_SOURCE=" + strings.TrimSpace(source), "KAFKA_GO_BROKER=" + binary.Build(t),
		},
	})
	t.Log(stdout, stderr)
	if err != nil {
		t.Fatal(err)
	}
}

func (n *node) runKafkaGoSuite(suite, source, program string) {
	data, bucket := past.Node(n.TB, program)
	// One test expects every duplicate to go. After a pass during its writes, the rest would stay below the dirty ratio.
	n.Process = binary.Serve(n.TB, binary.Options{Path: program, Kafka: "127.0.0.1:9092", Config: fmt.Sprintf(`
data_dir: %q
bucket: %q
log: {level: warn}
kafka: {advertised: "localhost:9092"}
acls: {enable: true, allow_everyone_if_no_acl_found: true}
topics: {defaults: {max_message_bytes: 100000000, min_cleanable_dirty_ratio: 0}}
`, data, bucket)})
	run, want := "^TestClient(Fetch|(Raw)?Produce|OffsetCommit|DeleteOffset|(Join|Leave)Group|ListOffsets)", 16
	if soak() {
		run, want = "^Test", 151
	}
	skip := "^" + strings.Join(slices.Sorted(maps.Keys(kafkaGoSkips)), "$|^") + "$"
	n.passed(want, command{
		dir: source, path: suite, args: []string{"-test.v", "-test.timeout", "15m", "-test.run", run, "-test.skip", skip},
		env: []string{"KAFKA_VERSION=4.1.0", "KAFKA_SKIP_NETTEST=1"}, // those test net.Conn's contract
	})
}
