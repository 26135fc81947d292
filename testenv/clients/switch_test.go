package clients

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
)

// liveSwitch switches 64 partitions with kafka-configs while Java and librdkafka clients with default
// settings produce and consume. Each consumer must get every record exactly once.
func liveSwitch(n *node) {
	const each = 40_000
	admin := client.New(n.Admin, nil)
	if _, err := admin.CreateTopic(n.ctx, client.NewTopic{Name: "live", Partitions: new(int32(64))}); err != nil {
		n.Fatal(err)
	}
	total, topic := fmt.Sprint(2*each), []string{"--bootstrap-server", n.Kafka, "--topic", "live"}
	consumers := []*streaming{
		n.stream("java", n.javaArgs("consumer.ConsoleConsumer", append(topic, "--from-beginning", "--max-messages", total)...)...),
		n.stream("kcat", "-b", n.Kafka, "-C", "-t", "live", "-o", "beginning", "-q", "-c", total),
	}
	producers := []*streaming{
		n.stream("java", n.javaArgs("ConsoleProducer", append(topic, "--reader-property", "parse.key=true", "--reader-property", "key.separator=:")...)...),
		n.stream("kcat", "-b", n.Kafka, "-P", "-t", "live", "-K", ":"),
	}
	var want []string
	produce := func(count int) {
		for range min(count, each-len(want)/2) {
			for _, p := range producers {
				want = append(want, fmt.Sprintf("%0100d", len(want)))
				fmt.Fprintf(p.stdin, "%d:%s\n", len(want), want[len(want)-1])
			}
		}
	}
	produce(each / 4) // more than a pipe holds, so both producers are running afterwards
	alter := n.stream("java", n.javaArgs("ConfigCommand", append(topic, "--alter", "--add-config", "diskless.enable=true")...)...)
	for done := false; !done; <-time.After(10 * time.Millisecond) {
		st, err := admin.SwitchStatus(n.ctx, "live")
		if done = st.Done; err != nil {
			n.Fatal(err)
		}
		produce(10)
	}
	produce(each)
	for _, p := range append(producers, alter) {
		p.finish(n)
	}
	for _, c := range consumers {
		if got := slices.Sorted(strings.FieldsSeq(c.finish(n))); !slices.Equal(got, want) {
			n.Errorf("%s read %d distinct records, want %d", c.Path, len(slices.Compact(got)), len(want))
		}
	}
}

// streaming is a running client whose input the test writes.
type streaming struct {
	*exec.Cmd
	stdin          io.WriteCloser
	stdout, stderr strings.Builder
}

func (n *node) stream(path string, args ...string) *streaming {
	s := &streaming{Cmd: exec.CommandContext(n.ctx, path, args...)}
	s.Stdout, s.Stderr = &s.stdout, &s.stderr
	s.stdin, _ = s.StdinPipe()
	binary.DieWithParent(s.Cmd)
	if err := s.Start(); err != nil {
		n.Fatal(err)
	}
	return s
}

func (s *streaming) finish(n *node) string {
	s.stdin.Close()
	if err := s.Wait(); err != nil || strings.Contains(s.stderr.String(), "ERROR") {
		n.Fatalf("%s: %v\n%s", s.Path, err, tail(s.stderr.String()))
	}
	return s.stdout.String()
}
