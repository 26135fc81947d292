package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv"
)

// kcat starts kcat against the cluster. The function that it returns waits for it.
func (c *Cluster) kcat(stdin io.Reader, args ...string) (wait func() string) {
	c.t.Helper()
	path := testenv.Tool(c.t, "kcat", "apt-get install kcat")
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*waitTimeout)
	quick := []string{"-X", "reconnect.backoff.ms=20", "-X", "reconnect.backoff.max.ms=100", "-X", "retry.backoff.ms=20", "-X", "topic.metadata.refresh.fast.interval.ms=50"}
	// librdkafka counts a node as down until it needs it again, so without -E, kcat can exit once each has crashed.
	common := []string{"-E", "-b", strings.Join(c.Seeds(), ",")}
	cmd := exec.CommandContext(ctx, path, slices.Concat(common, quick, args)...)
	cmd.Stdin = stdin
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	c.must(cmd.Start())
	return func() string {
		c.t.Helper()
		defer cancel()
		if err := cmd.Wait(); err != nil {
			c.t.Fatalf("kcat %s: %v\n%s", strings.Join(args, " "), err, errs.String())
		}
		return out.String()
	}
}

// TestKcatAcrossLeaderChanges: librdkafka as an idempotent producer and as a consumer,
// both at work while leaders are killed and replaced.
func TestKcatAcrossLeaderChanges(t *testing.T) {
	const rounds, each = 6, 300
	c := Start(t, Options{})
	c.CreateTopic("r", 1, map[string]string{"min.insync.replicas": "2"})
	lines, in := io.Pipe()
	produced := c.kcat(lines, "-P", "-t", "r", "-p", "0", "-X", "enable.idempotence=true", "-X", "linger.ms=1")
	consumed := c.kcat(nil, "-C", "-t", "r", "-p", "0", "-o", "beginning", "-q", "-c", fmt.Sprint(rounds*each))
	want := ""
	for round := range rounds {
		text := strings.Join(numbered(fmt.Sprint("round ", round, ", line"), each), "\n") + "\n"
		want += text
		_, err := io.WriteString(in, text)
		c.must(err)
		old, _ := c.Leader("r", 0)
		if round%2 == 0 {
			c.Crash(old.ID)
		}
		c.Elect("r", 0, 1+old.ID%3)
		if round%2 == 0 {
			c.Start(old.ID)
		}
		c.AwaitInSync("r", 0, 1, 2, 3)
	}
	c.must(in.Close())
	produced()
	if got := consumed(); got != want {
		t.Errorf("kcat consumes %d bytes, %d were written", len(got), len(want))
	}
	if got := c.kcat(nil, "-C", "-t", "r", "-p", "0", "-o", "beginning", "-q", "-e")(); got != want {
		t.Errorf("the log has %d bytes, %d were written", len(got), len(want))
	}
	if got := c.kcat(nil, "-L", "-t", "r")(); !strings.Contains(got, "3 brokers") || !strings.Contains(got, "replicas: 1,2,3, isrs: ") {
		t.Errorf("kcat -L: %s", got)
	}
}
