package clients

import (
	"regexp"
	"strconv"
)

// kafkaPythonConfig has the settings that kafka-python's own fixture gives its broker.
const kafkaPythonConfig = `
node: {id: 0}
topics: {default_partitions: 4}
groups: {initial_rebalance_delay: 0s, min_session_timeout: 1s}
acls: {enable: true, allow_everyone_if_no_acl_found: true}
`

// kafkaPythonSkips gives the reason for each of kafka-python's integration tests that is left out.
var kafkaPythonSkips = map[string]string{
	"test_sasl_integration.py": "starts its own brokers from a Kafka distribution",
	"test_ssl_integration.py":  "starts its own brokers from a Kafka distribution",

	"test_admin_integration.py::test_describe_metadata_quorum": "there is no KRaft quorum",
	"test_producer_integration.py::test_transactional_producer_offsets": "commits the invented leader epoch 1, " +
		"which on a node with a past belongs to a deleted topic and is fenced",
}

// kafkaPythonSuite runs the integration tests of kafka-python's source package, which install unpacks.
func kafkaPythonSuite(n *node) {
	const dir = "test/integration/"
	selected, want := dir+"test_producer_integration.py", 15
	if soak() {
		selected, want = dir, 53
	}
	args := []string{"-m", "pytest", "-q", "--tb=line", "--disable-warnings", "--show-capture=no", selected}
	args = append(args, "-p", "suite_plugin")
	if !soak() { // it allows a write one second, which a busy machine can exceed; --deselect would match any suffix
		args = append(args, "-k", "not test_idempotent_producer or max_in_flight or high_throughput")
	}
	args = append(args, "--rootdir=.") // the names below are relative to it
	for name := range kafkaPythonSkips {
		args = append(args, "--deselect", dir+name)
	}
	out := n.must(command{
		dir: "python/.venv/suite", path: "../bin/python", args: args,
		env: []string{
			"KAFKA_VERSION=4.3.0", "KAFKA_ROOT=" + n.TempDir(), "KAFKA_URI=kafka://" + n.Kafka,
			"PYTHONPATH=../..",
		},
	})
	summary := regexp.MustCompile(`(\d+) passed.*`).FindStringSubmatch(out)
	if summary == nil {
		n.Fatalf("no test passed: %s", tail(out))
	}
	n.Logf("%s", summary[0])
	if passed, _ := strconv.Atoi(summary[1]); passed < want {
		n.Errorf("want at least %d tests to pass", want)
	}
}
