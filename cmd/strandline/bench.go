package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
	"github.com/strandline-io/strandline/gateway"
)

const defaultBrokers = "127.0.0.1:9092"

func benchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark producing, consuming, object store reads, consumer groups and rebuilds",
		Long: `Measures any server that speaks the Kafka protocol, with standard requests only.
An interrupt ends a run early and prints what was measured so far.

The server is the one in --brokers, or else the node in --admin or ` + adminVariable + `, or else
` + defaultBrokers + `. With --admin, the report also includes the server's CPU time and memory,
read from its /metrics endpoint.

TLS and SASL are not supported.`,
		Example: `  strandline bench produce --create --records 1000000
  strandline bench consume --verify
  strandline bench cold --admin 127.0.0.1:8092 --evict --bucket 's3://logs/main?region=eu-central-1'
  strandline bench group --create
  strandline bench rebuild --segments 1000`,
	}
	group(cmd)
	cmd.AddCommand(benchProduceCommand(), benchConsumeCommand(), benchColdCommand(), benchGroupCommand(), benchRebuildCommand())
	return cmd
}

// benchFlags are shared by the benchmarks that talk to a server.
type benchFlags struct {
	brokers string
	topic   string
	admin   string
	json    bool

	records  int64
	bytes    byteSize
	duration time.Duration
}

// addTarget adds the flags for the server, the topic and the output format.
func (f *benchFlags) addTarget(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVarP(&f.brokers, "brokers", "b", "",
		"comma-separated bootstrap servers (default: the node in --admin or "+adminVariable+", or "+defaultBrokers+")")
	fs.StringVarP(&f.topic, "topic", "t", bench.TopicPrefix, "topic to run the benchmark on")
	fs.StringVar(&f.admin, "admin", "", "admin address of a strandline node, such as "+defaultAdmin+", to include the node's CPU time and memory in the report")
	fs.BoolVar(&f.json, "json", false, "print JSON")
}

func (f *benchFlags) add(c *cobra.Command) {
	f.addTarget(c)
	fs := c.Flags()
	fs.Int64Var(&f.records, "records", 0, "stop after this many records")
	fs.Var(&f.bytes, "bytes", "stop after this many bytes, such as 1GiB")
	fs.DurationVar(&f.duration, "duration", 0, "stop after this duration, such as 30s")
}

func (f *benchFlags) target(c *cobra.Command) (bench.Target, error) {
	t := bench.Target{Topic: f.topic, Admin: f.admin}
	for b := range strings.SplitSeq(f.brokers, ",") {
		if b = strings.TrimSpace(b); b != "" {
			t.Brokers = append(t.Brokers, b)
		}
	}
	switch {
	case len(t.Brokers) == 0 && c.Flags().Changed("brokers"):
		return t, usageError{errors.New("--brokers is empty")}
	case f.topic == "":
		return t, usageError{errors.New("--topic is empty")}
	case f.records < 0:
		return t, usageError{errors.New("--records must not be negative")}
	case f.duration < 0:
		return t, usageError{errors.New("--duration must not be negative")}
	case len(t.Brokers) > 0:
		return t, nil
	}
	named := adminFlags{address: cmp.Or(f.admin, os.Getenv(adminVariable))}
	if named.address == "" {
		t.Brokers = []string{defaultBrokers}
		return t, nil
	}
	node, err := named.client().Cluster(c.Context())
	if err != nil {
		return t, fmt.Errorf("without --brokers, the Kafka listener is that of the node at %s: %w", named.address, err)
	}
	t.Brokers, t.ClusterID = bench.ChooseListener(c.Context(), node.Kafka, node.ClusterID), node.ClusterID
	return t, nil
}

func (f *benchFlags) limits() bench.Limits {
	return bench.Limits{Records: f.records, Bytes: int64(f.bytes), Duration: f.duration}
}

// printReport prints the measurements, if any, even after a failed run, and returns err.
func printReport(c *cobra.Command, asJSON, measured bool, rep io.WriterTo, err error) error {
	if errors.Is(err, bench.ErrRefused) {
		return usageError{err}
	}
	if !measured {
		return err
	}
	if asJSON {
		return errors.Join(err, printJSON(c, rep))
	}
	_, werr := rep.WriteTo(c.OutOrStdout())
	return errors.Join(err, werr)
}

// byteSize is a flag for a number of bytes with a unit.
type byteSize int64

var _ pflag.Value = (*byteSize)(nil)

func (b *byteSize) String() string { return gateway.FormatBytes(int64(*b)) }

func (*byteSize) Type() string { return "bytes" }

func (b *byteSize) Set(s string) error {
	n, err := gateway.ParseBytes(s)
	if err != nil {
		return err
	}
	*b = byteSize(n)
	return nil
}

// clientBytes converts a size to the 32 bits that Kafka clients accept.
func clientBytes(flag string, b byteSize) (int32, error) {
	if int64(b) > math.MaxInt32 {
		return 0, usageError{fmt.Errorf("--%s %s is too large: the maximum is %d bytes", flag, &b, math.MaxInt32)}
	}
	return int32(b), nil
}
