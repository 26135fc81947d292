package clients

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/cluster"
)

// TestClientsAfterUncleanElection: other people's consumers have read records that the new
// leader lacks. They go back to where its log and what they have read part, and read all
// that has come since.
func TestClientsAfterUncleanElection(t *testing.T) {
	if os.Getenv("STRANDLINE_TEST_CLIENTS") == "" {
		t.Skip("suites of other people's clients take minutes; to run them: make clients")
	}
	for name, follow := range map[string]func(n *node) *runningTool{
		"java": func(n *node) *runningTool {
			// It knows of nodes 1 and 2 alone. Untold, it tries its seeds again only once both
			// back off at the same moment, which is a matter of luck, or after five minutes.
			return n.talk("consumer.ConsoleConsumer", "--topic", "r", "--partition", "0", "--offset", "earliest", "--formatter-property", "print.offset=true",
				"--command-property", "metadata.recovery.rebootstrap.trigger.ms=1000")
		},
		"confluent-kafka": func(n *node) *runningTool {
			return n.start(command{dir: "python", path: ".venv/bin/python", args: []string{"follow.py"}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c := cluster.Start(t, cluster.Options{})
			c.CreateTopic("r", 1, nil)
			want := writeTen(t, c, "kept", 0)
			c.Stop(3)
			c.Elect("r", 0, 1)
			want = append(want, writeTen(t, c, "lost", 10)...)
			consumer := follow(&node{TB: t, Process: &binary.Process{Kafka: strings.Join(c.Seeds(), ",")}, ctx: ctx})
			got := consumer.read(20)
			c.Crash(1)
			c.Crash(2)
			c.Start(3)
			c.ElectUnclean("r", 0, 3)
			want = append(want, writeTen(t, c, "new", 10)...)
			want = append(want, writeTen(t, c, "newer", 20)...)
			if got = append(got, consumer.read(20)...); !slices.Equal(got, want) {
				t.Errorf("it reads\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			cancel()
			_ = consumer.end() // it was killed
		})
	}
}

// writeTen writes records and returns how a consumer prints them, if they begin at an
// offset.
func writeTen(t *testing.T, c *cluster.Cluster, name string, from int) (lines []string) {
	t.Helper()
	client := c.Client(kgo.DefaultProduceTopic("r"))
	for i := range 10 {
		value := fmt.Sprint(name, " ", i)
		lines = append(lines, fmt.Sprintf("Offset:%d\t%s", from+i, value))
		if err := client.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return lines
}

// read returns the next n lines.
func (t *runningTool) read(n int) (lines []string) {
	t.n.Helper()
	for len(lines) < n {
		if !t.lines.Scan() {
			t.n.Fatalf("it ended after\n%s\n%v, %v", strings.Join(lines, "\n"), t.lines.Err(), t.n.ctx.Err())
		}
		lines = append(lines, t.lines.Text())
	}
	return lines
}
