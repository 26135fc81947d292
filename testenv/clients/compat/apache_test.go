package compat

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

// apache starts a real broker that is its own controller, and returns its address,
// process id and version. The test's end kills it.
func apache(t testing.TB) (addr string, pid int, version string) {
	t.Helper()
	return apacheNode(t, 1, free(t), "")
}

// apacheNode starts one broker with further properties, and the archives of further directories of
// testenv/clients. Node 1 is also the controller.
func apacheNode(t testing.TB, id int, controller, extra string, plugins ...string) (
	addr string, pid int, version string,
) {
	t.Helper()
	var archives []string
	for _, name := range append([]string{"java"}, plugins...) {
		b, err := os.ReadFile("../" + name + "/classpath")
		if err != nil {
			t.Fatalf("%v: run `testenv/clients/install %s`, which installs Kafka's archives", err, name)
		}
		archives = append(archives, strings.TrimSpace(string(b)))
	}
	classpath := strings.Join(archives, ":")
	dir := t.TempDir()
	addr, quorum := free(t), "--standalone"
	if id > 1 {
		extra, quorum = fmt.Sprintf("%sprocess.roles=broker\nnode.id=%d\nlisteners=PLAINTEXT://%s\n", extra, id, addr), "--no-initial-controllers"
	}
	config := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(config, fmt.Appendf(nil, properties+extra, controller, addr, controller, filepath.Join(dir, "data")), 0o600); err != nil {
		t.Fatal(err)
	}
	format := exec.CommandContext(t.Context(), "java", "-cp", classpath, "kafka.tools.StorageTool", "format", quorum, "-t", "4L6g3nShT-eMCtK--X86sw", "-c", config)
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("format: %v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), "java", "-Xmx1g", "-Xms1g", "-cp", classpath, "kafka.Kafka", config)
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	binary.DieWithParent(cmd) // a test that runs out of time ends without its cleanups
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait(); _ = log.Close() })
	for deadline := time.Now().Add(2 * time.Minute); ; {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			_ = nc.Close()
			break
		}
		if time.Now().After(deadline) {
			out, _ := os.ReadFile(log.Name())
			t.Fatalf("Apache Kafka does not listen: %v\n%s", err, out)
		}
		<-time.After(100 * time.Millisecond)
	}
	version = regexp.MustCompile(`kafka_2\.13-([0-9.]+)\.jar`).FindStringSubmatch(classpath)[1]
	return addr, cmd.Process.Pid, version
}

// free returns a loopback address that is currently unused.
func free(t testing.TB) string {
	t.Helper()
	addr, err := pgsrv.FreeAddr(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

const properties = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=%s
log.cleaner.backoff.ms=100
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
auto.create.topics.enable=false
`
