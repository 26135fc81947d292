package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
	"github.com/strandline-io/strandline/gateway"
)

func benchColdCommand() *cobra.Command {
	var f consumeFlags
	var o bench.ColdOptions
	ranged := byteSize(1 << 20)
	cmd := &cobra.Command{
		Use:   "cold",
		Short: "Measure consuming from the object store, compared with direct ranged GETs",
		Long: `Consumes a topic like "bench consume". With --admin, it first checks that the records are
only in the object store; --evict rolls, uploads and evicts the local segments.

A run is cold only if at least 90% of its bytes came from the bucket. --evict does not
clear the read caches: between runs, stop the node, empty its disk cache directory if it
has one, and start it again.

With --bucket, it then reads the same objects with direct ranged GETs, one stream per
partition, and compares the two throughputs.

--evict temporarily sets the topic's local retention to 0. Other clients' reads from the
bucket distort the result.`,
		Example: "  strandline bench cold --admin 127.0.0.1:8092 --evict --bucket 's3://logs/main?region=eu-central-1' --verify",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.ConsumeOptions, err = f.options(c); err != nil {
				return err
			}
			o.RangeBytes = int64(ranged)
			l, err := loadConfig(c)
			if err != nil {
				return usageError{err}
			}
			if c.Flags().Changed("bucket") || c.Flags().Changed("config") {
				if o.Bucket, err = gateway.OpenBucket(c.Context(), l.Config); err != nil {
					return err
				}
			}
			if o.Bucket != nil {
				defer func() { err = errors.Join(err, o.Bucket.Close()) }()
			}
			if err := o.Valid(); err != nil {
				return usageError{err}
			}
			rep, err := bench.Cold(c.Context(), o)
			return printReport(c, f.json, rep.Seconds > 0, &rep, err)
		},
	}
	f.add(cmd)
	addBucketFlags(cmd)
	cmd.Flags().BoolVar(&o.Evict, "evict", false, "upload the topic's segments and delete their local copies before the run")
	cmd.Flags().BoolVar(&o.Yes, "yes", false, "allow --evict on a topic whose name does not begin with "+bench.TopicPrefix)
	cmd.Flags().Var(&ranged, "range-bytes", "size of each direct ranged GET from --bucket")
	return cmd
}

// addBucketFlags adds the flags that locate the bucket. Credentials come from the environment or
// the file.
func addBucketFlags(c *cobra.Command) {
	c.Flags().String("config", "", "YAML configuration file with the bucket URL and its credentials")
	for _, f := range gateway.Flags() {
		if f.Name == "bucket" || f.Name == "s3-allow-http" {
			c.Flags().String(f.Name, f.Default, f.Usage)
		}
	}
	c.Flags().Lookup("s3-allow-http").NoOptDefVal = "true"
}
