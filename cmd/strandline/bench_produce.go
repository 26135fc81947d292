package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
)

func benchProduceCommand() *cobra.Command {
	var f benchFlags
	o := bench.ProduceOptions{}
	size, batch := byteSize(1<<10), byteSize(0)
	var settings []string
	cmd := &cobra.Command{
		Use:   "produce",
		Short: "Write numbered records and measure how fast they are acknowledged",
		Long: `Writes records with a sequence number and a checksum for "bench consume --verify".
A run lasts 10 s by default.

Without --rate, it writes as fast as possible, so latency is mostly time in the client's
buffer. With --rate, latency is measured from each record's scheduled send time, which
includes server stalls. With --sync, each client has one record in flight.

Writing to an existing topic requires --yes, unless its name begins with
"` + bench.TopicPrefix + `".`,
		Example: `  strandline bench produce --create --partitions 4 --records 1000000 --set strandline.ack=fsync
  strandline bench produce --rate 5000 --duration 30s
  strandline bench produce --sync --concurrency 1 --duration 10s --json`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Target, err = f.target(c); err != nil {
				return err
			}
			if o.BatchBytes, err = clientBytes("batch-bytes", batch); err != nil {
				return err
			}
			recordSize, err := clientBytes("record-size", size)
			if err != nil {
				return err
			}
			if o.Settings, err = parseSettings(settings); err != nil {
				return err
			}
			o.RecordSize, o.Limits = int(recordSize), f.limits()
			if o.Limits == (bench.Limits{}) {
				o.Duration = 10 * time.Second
			}
			if err := o.Valid(); err != nil {
				return usageError{err}
			}
			rep, err := bench.Produce(c.Context(), o)
			if f.brokers != "" {
				rep.ServerFlag = " --brokers " + strings.Join(o.Brokers, ",")
			} else if f.admin != "" {
				rep.ServerFlag = " --admin " + f.admin
			}
			return printReport(c, f.json, rep.Seconds > 0, &rep, err)
		},
	}
	f.add(cmd)
	fs := cmd.Flags()
	fs.Var(&size, "record-size", "size of each record's value")
	fs.StringVar(&o.Fill, "fill", bench.FillRandom, "content of the record values: "+bench.FillRandom+" (incompressible) or "+bench.FillText+" (compressible)")
	fs.StringVar(&o.Acks, "acks", "all", "producer acks setting: all, 1 or 0")
	fs.StringVar(&o.Compression, "compression", "none", "compression codec: none, gzip, snappy, lz4 or zstd")
	fs.Var(&batch, "batch-bytes", "maximum size of a record batch (0: the client's default)")
	fs.DurationVar(&o.Linger, "linger", 0, "how long a batch waits for more records")
	fs.IntVar(&o.Clients, "concurrency", 1, "number of clients, each with its own connections")
	fs.IntVar(&o.Buffered, "buffered", 50_000, "maximum records buffered per client")
	fs.Float64Var(&o.Rate, "rate", 0, "target records per second across all clients (0: unlimited)")
	fs.BoolVar(&o.Idempotent, "idempotent", true, "use idempotent producers")
	fs.BoolVar(&o.Sync, "sync", false, "make each client wait for a record's acknowledgement before sending the next")
	fs.BoolVar(&o.Create, "create", false, "create the topic if it is missing")
	fs.Int32VarP(&o.Partitions, "partitions", "p", 4, "number of partitions if --create creates the topic")
	fs.Int16Var(&o.Replicas, "replicas", -1, "replication factor of a new topic (-1: the server's default)")
	fs.StringArrayVarP(&settings, "set", "s", nil, "a setting of a new topic, as NAME=VALUE; can be given several times")
	fs.BoolVar(&o.Cleanup, "cleanup", false, "delete the topic afterwards")
	fs.BoolVar(&o.Yes, "yes", false, "allow writing to an existing topic whose name does not begin with "+bench.TopicPrefix)
	return cmd
}
