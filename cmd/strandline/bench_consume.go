package main

import (
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
)

// consumeFlags are shared by consume and cold.
type consumeFlags struct {
	benchFlags
	fetch, partition byteSize
	clients          int
	verify, cleanup  bool
	expect           int64
}

func (f *consumeFlags) add(c *cobra.Command) {
	f.benchFlags.add(c)
	f.fetch, f.partition = 50<<20, 1<<20 // the defaults of Kafka's own consumer
	fs := c.Flags()
	fs.Var(&f.fetch, "fetch-bytes", "maximum size of a fetch response")
	fs.Var(&f.partition, "partition-bytes", "maximum bytes per partition in a fetch response")
	fs.IntVar(&f.clients, "concurrency", 1, "number of consumers; the partitions are divided among them")
	fs.BoolVar(&f.verify, "verify", false, "check the sequence number and checksum of every record that \"bench produce\" wrote")
	fs.Int64Var(&f.expect, "expect", 0, "with --verify: fail if there are fewer benchmark records than this")
	fs.BoolVar(&f.cleanup, "cleanup", false, "delete the topic afterwards, if its name begins with "+bench.TopicPrefix)
}

func (f *consumeFlags) options(c *cobra.Command) (o bench.ConsumeOptions, err error) {
	if o.Target, err = f.target(c); err != nil {
		return o, err
	}
	if o.MaxBytes, err = clientBytes("fetch-bytes", f.fetch); err != nil {
		return o, err
	}
	if o.MaxPartitionBytes, err = clientBytes("partition-bytes", f.partition); err != nil {
		return o, err
	}
	o.Limits, o.Clients, o.Verify, o.Expect, o.Cleanup = f.limits(), f.clients, f.verify, f.expect, f.cleanup
	return o, nil
}

func benchConsumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume",
		Short: "Measure consumer throughput from the earliest offsets",
		Long: `Reads each partition from its earliest offset to its end offset at the start of the run.
--verify checks that each record from "bench produce" appears once, in order and intact,
and exits with 1 otherwise.

Sequence numbers reveal gaps, but not records lost after a producer's last surviving one.
To detect those, pass --expect with the total of all "bench produce" runs on the topic.
Records below the log start offset or beyond a read limit do not count as lost.`,
		Example: "  strandline bench consume --verify --expect 1000000\n  strandline bench consume --topic orders --brokers kafka-1:9092,kafka-2:9092 --bytes 1GiB",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			o, err := f.options(c)
			if err != nil {
				return err
			}
			if err := o.Valid(); err != nil {
				return usageError{err}
			}
			rep, err := bench.Consume(c.Context(), o)
			return printReport(c, f.json, rep.Seconds > 0, &rep, err)
		},
	}
	f.add(cmd)
	return cmd
}
