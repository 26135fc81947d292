package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// java runs one of Kafka's own tools, from the archives that java/pom.xml names. The JVM is tuned
// for startup time.
func (n *node) java(tool, stdin string, args ...string) (stdout, stderr string, err error) {
	n.Helper()
	return n.try(command{path: "java", stdin: stdin, args: n.javaArgs(tool, args...)})
}

func (n *node) javaArgs(tool string, args ...string) []string {
	n.Helper()
	classpath, err := os.ReadFile("java/classpath")
	if err != nil {
		n.Fatal(err)
	}
	return append([]string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", strings.TrimSpace(string(classpath)), "org.apache.kafka.tools." + tool,
	}, args...)
}

// use is one use of a tool. Its output must match want, a regular expression without
// its outer ends.
type use struct {
	tool, args string
	stdin      string
	want       string
}

// javaTools takes Kafka's own tools through the life of a topic.
func javaTools(n *node) {
	offsets := filepath.Join(n.TempDir(), "offsets.json")
	if err := os.WriteFile(offsets, []byte(`{"version":1,"partitions":[{"topic":"java","partition":0,"offset":10}]}`), 0o600); err != nil {
		n.Fatal(err)
	}
	var records strings.Builder
	for i := range 300 {
		fmt.Fprintf(&records, "k%d:v%d\n", i, i)
	}
	for _, u := range uses(records.String(), offsets) {
		out, errs, err := n.java(u.tool, u.stdin, append(strings.Fields(u.args), "--bootstrap-server", n.Kafka)...)
		if err != nil || !regexp.MustCompile(u.want).MatchString(out) {
			n.Errorf("%s %s: %v\n%s%s\nwant %s", u.tool, u.args, err, tail(out), tail(errs), u.want)
		}
	}
}

func uses(records, offsets string) []use {
	const one = " --topic java --time "
	return []use{
		{tool: "TopicCommand", args: "--create --topic java --partitions 1 --config segment.bytes=1048576", want: `Created topic java`},
		{tool: "TopicCommand", args: "--describe --topic java", want: `PartitionCount: 1\s+ReplicationFactor: 1\s+Configs: segment.bytes=1048576\n.*Leader: 1\s+Replicas: 1\s+Isr: 1\s+Elr:`},
		{tool: "ConsoleProducer", args: "--topic java --reader-property parse.key=true --reader-property key.separator=: --compression-codec lz4", stdin: records},
		{
			tool: "consumer.ConsoleConsumer", args: "--topic java --from-beginning --max-messages 300 --group java --formatter-property print.key=true",
			want: `(?s)k0\tv0\n.*k299\tv299\n`,
		},
		{
			tool: "consumer.ConsoleConsumer", args: "--include ja.. --from-beginning --max-messages 300 --group newer --command-property group.protocol=consumer",
			want: `(?s)v0\n.*v299\n`,
		},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--describe --group newer", want: `newer\s+java\s+0\s+300\s+300\s+0\s`},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--group newer --delete", want: `successful`},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--describe --group java", want: `java\s+java\s+0\s+300\s+300\s+0\s`},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--describe --group java --state", want: `Empty\s+0`},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--group java --topic java --reset-offsets --shift-by -100 --execute", want: `java\s+java\s+0\s+200`},
		{tool: "consumer.group.ConsumerGroupCommand", args: "--group java --delete", want: `successful`},
		{tool: "GetOffsetShell", args: one + "latest", want: `^java:0:300\n$`},
		{tool: "GetOffsetShell", args: one + "earliest", want: `^java:0:0\n$`},
		{tool: "GetOffsetShell", args: one + "max-timestamp", want: `^java:0:\d+\n$`},
		{tool: "GetOffsetShell", args: one + "earliest-local", want: `^java:0:0\n$`},
		{tool: "GetOffsetShell", args: one + "latest-tiered", want: `^$`}, // -1, which the tool leaves out
		{tool: "GetOffsetShell", args: one + "earliest-pending-upload", want: `^java:0:0\n$`},
		{tool: "GetOffsetShell", args: one + "1000", want: `^java:0:0\n$`},
		{tool: "ConfigCommand", args: "--alter --entity-type topics --entity-name java --add-config retention.ms=7200000", want: `Completed`},
		{tool: "ConfigCommand", args: "--describe --entity-type topics --entity-name java", want: `retention.ms=7200000 sensitive=false synonyms=\{DYNAMIC_TOPIC_CONFIG`},
		{tool: "ConfigCommand", args: "--describe --entity-type brokers --entity-name 1 --all", want: `auto.create.topics.enable=true`},
		{tool: "DeleteRecordsCommand", args: "--offset-json-file " + offsets, want: `partition: java-0\s+low_watermark: 10`},
		{tool: "LogDirsCommand", args: "--describe --topic-list java", want: `"partition":"java-0","size":[1-9]\d*,"offsetLag":0,"isFuture":false`},
		{tool: "ClusterTool", args: "cluster-id", want: `Cluster ID: \S{22}`},
		{tool: "BrokerApiVersionsCommand", want: `Produce\(0\): 0 to \d+ \[usable: \d+\]`},
		{tool: "ProducerPerformance", args: "--topic java --num-records 20000 --record-size 100 --throughput -1", want: `20000 records sent`},
		{tool: "ConsumerPerformance", args: "--topic java --num-records 20000", want: `(?m)^20.*, 2\d{4}, `},
		{tool: "VerifiableProducer", args: "--topic java --max-messages 5", want: `"sent":5,"acked":5`},
		{tool: "VerifiableConsumer", args: "--topic java --group-id verifiable --max-messages 100 --reset-policy earliest", want: `(?s)"name":"records_consumed".*"success":true`},
		{tool: "LeaderElectionCommand", args: "--election-type preferred --topic java --partition 0", want: `Valid replica already elected for partitions java-0`},
		{tool: "ConfigCommand", args: "--describe --group any --all", want: `consumer.session.timeout.ms=45000`},
		{tool: "reassign.ReassignPartitionsCommand", args: "--list", want: `No partition reassignments found`},
		{tool: "ClusterTool", args: "list-endpoints --include-fenced-brokers", want: `(?m)^1\s+127.0.0.1\s+\d+\s+null\s+unfenced`},
		{tool: "ConfigCommand", args: "--alter --entity-type topics --entity-name java --add-config message.timestamp.before.max.ms=60000", want: `Completed`},
		{tool: "VerifiableProducer", args: "--topic java --max-messages 1 --message-create-time 1000", want: `Exception","message":"timestamp 1000 is before`},
		{
			tool: "VerifiableConsumer", args: "--topic java --group-id newer --group-protocol consumer --group-remote-assignor range --max-messages 100 --reset-policy earliest",
			want: `(?s)"name":"records_consumed".*"success":true`,
		},
		{tool: "TopicCommand", args: "--delete --topic java"},
		{tool: "TopicCommand", args: "--list", want: `^\s*$`},
	}
}

// dumpSegments has Kafka read the files of a partition, closed segments and the one
// that is written to: every batch and record, every index.
func dumpSegments(n *node) {
	const records = 20_000
	size := "1048576"
	n.createTopic("dump", map[string]*string{"segment.bytes": &size})
	if out, errs, err := n.java("ProducerPerformance", "", "--bootstrap-server", n.Kafka, "--topic", "dump",
		"--num-records", fmt.Sprint(records), "--record-size", "200", "--throughput", "-1"); err != nil {
		n.Fatalf("%v\n%s%s", err, out, errs)
	}
	var files []string
	for _, ending := range []string{"log", "index", "timeindex", "snapshot"} {
		found, err := filepath.Glob(filepath.Join(n.data, "*-0", "h*", "0*."+ending))
		if err != nil || len(found) < 3 {
			n.Fatalf("%d files of kind %s: %v", len(found), ending, err)
		}
		files = append(files, found...)
	}
	out, errs, err := n.java("DumpLogSegments", "", "--deep-iteration", "--index-sanity-check", "--files", strings.Join(files, ","))
	if err != nil {
		n.Fatalf("%v\n%s", err, tail(errs))
	}
	if read := strings.Count(out, "\n| offset: "); read != records {
		n.Errorf("Kafka reads %d records, want %d", read, records)
	}
	if passed, indexes := strings.Count(out, "passed sanity check."), countIndexes(files); passed != indexes {
		n.Errorf("%d of %d indexes are sane", passed, indexes)
	}
	// For every file that does not begin at 0, the tool reports that -1 is followed by its first
	// offset. It does the same for Kafka's own files.
	complaints := regexp.MustCompile(`(?m)^.*(isvalid: false|[Mm]ismatch|out of order|invalid bytes|[0-9] is followed by).*$`)
	for _, line := range complaints.FindAllString(out+errs, 20) {
		if !strings.Contains(line, " -1 is followed by") {
			n.Error(line)
		}
	}
}

func countIndexes(files []string) (count int) {
	for _, f := range files {
		if strings.HasSuffix(f, "index") {
			count++
		}
	}
	return count
}
