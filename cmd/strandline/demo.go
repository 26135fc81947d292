package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

const (
	demoTopic      = "demo"
	demoPartitions = 4
	demoSegment    = 256 << 10 // bytes: small, so that segments roll
)

// demoOptions are the flags of the demo.
type demoOptions struct {
	file    string
	dir     string
	bucket  string
	records int
	keep    bool
	verbose bool
}

func demoCommand() *cobra.Command {
	var o demoOptions
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo: produce records, lose the node's disk, and restore every record from the bucket",
		Long: `Starts a node, produces records over two leader epochs, uploads them, switches the
topic under load to object-first storage (records are written to the bucket before they
are acknowledged), and applies WebAssembly retention and compaction policies. It then
stops the node without a flush, deletes its data directory, rebuilds it from the bucket,
and compares every acknowledged record. Finally it deletes the topic, restores it from
the trash and compares again. The node listens on free loopback ports.`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) error { return demo(c.Context(), c.OutOrStdout(), o) },
	}
	cmd.Flags().StringVar(&o.file, "file", "", "produce the lines of this file instead of generated records")
	cmd.Flags().StringVar(&o.dir, "dir", "", "create this directory for the demo and keep it (default: a temporary directory)")
	cmd.Flags().StringVar(&o.bucket, "bucket", "", "use a fresh random prefix below this s3://BUCKET/PREFIX URL, and remove it afterwards")
	cmd.Flags().IntVar(&o.records, "records", 40_000, "number of records to generate")
	cmd.Flags().BoolVar(&o.keep, "keep", false, "keep serving after the demo, until interrupted")
	cmd.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "show the node's log")
	return cmd
}

// demoRun is one run of the demo.
type demoRun struct {
	demoOptions
	out     io.Writer
	config  gateway.Config
	node    *gateway.Node
	began   time.Time
	link    *bucketLink
	nodeLog hclog.Logger

	mu    sync.Mutex
	sent  map[digest]int // acknowledged records
	count int64
	bytes int64
}

func demo(ctx context.Context, out io.Writer, o demoOptions) (err error) {
	if o.records < 1 {
		return usageError{fmt.Errorf("--records must be at least 1, not %d", o.records)}
	}
	if o.file != "" { // before anything is started
		if st, err := os.Stat(o.file); err != nil {
			return err
		} else if st.Size() == 0 {
			return fmt.Errorf("%s is empty: there is nothing to produce", o.file)
		}
	}
	s := &demoRun{demoOptions: o, out: out, sent: make(map[digest]int), began: time.Now()}
	if o.file != "" {
		s.records = 0
		if err := input(o.file, 0, func(*kgo.Record) { s.records++ }); err != nil {
			return err
		}
	}
	remove, err := s.createDir()
	if err != nil {
		return err
	}
	removeObjects, err := useDemoBucket(ctx, &s.config, o.bucket)
	if err != nil {
		return errors.Join(err, remove())
	}
	defer func() { err = errors.Join(err, s.stop(), removeObjects(), remove()) }()
	s.report("using data directory %s and bucket %s", s.config.DataDir, s.config.Bucket)
	for _, step := range []func(context.Context) error{
		s.start, s.create, s.produce(20, "in the first leader epoch"), s.restart, s.produce(40, "in the second leader epoch"), s.tier, s.eraseCustomer,
		s.switchUnderLoad, s.eraseOnRequest, s.applyPolicy, s.applyRules, s.eraseEverywhere, s.transfer,
		s.produce(100, "to the write-ahead log in the bucket"), s.loseMachine, s.rebuild, s.start,
		s.checkErased, s.checkRules, s.checkTransfer, s.compare, s.deleteByMistake, s.undo, s.compare, s.serve,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// createDir creates the demo's directory and returns a function that removes it.
func (s *demoRun) createDir() (remove func() error, err error) {
	remove = func() error { return nil }
	if s.dir == "" {
		if s.dir, err = os.MkdirTemp("", "strandline-demo-"); err != nil {
			return nil, err
		}
		dir := s.dir
		remove = func() error { return os.RemoveAll(dir) }
	} else {
		if s.dir, err = filepath.Abs(s.dir); err != nil {
			return nil, err
		}
		if err := os.Mkdir(s.dir, 0o750); err != nil {
			return nil, fmt.Errorf("%w; choose a directory that does not exist", err)
		}
	}
	s.config = gateway.DefaultConfig()
	s.config.DataDir = filepath.Join(s.dir, "data")
	s.config.Bucket = "dir:" + filepath.Join(s.dir, "bucket")
	s.config.Kafka.Listen, s.config.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	return remove, nil
}

func (s *demoRun) report(format string, args ...any) {
	fmt.Fprintf(s.out, "%6.2fs  %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

func (s *demoRun) log() hclog.Logger {
	level := hclog.Error
	if s.verbose {
		level = hclog.Info
	}
	return hclog.New(&hclog.LoggerOptions{Name: "strandline", Level: level, Output: os.Stderr})
}

func (s *demoRun) start(ctx context.Context) (err error) {
	s.link, s.nodeLog = new(bucketLink), s.log()
	b, err := gateway.OpenBucket(ctx, s.config)
	if err != nil {
		return err
	}
	if s.link.Bucket, err = s3wire.Negotiate(ctx, b); err != nil { // the link hides the driver from the node
		return errors.Join(err, b.Close())
	}
	if s.node, err = gateway.Start(ctx, s.config, gateway.Deps{Bucket: s.link, Log: s.nodeLog, Version: version()}); err != nil {
		return errors.Join(err, s.link.Close())
	}
	s.report("serving Kafka on %s, admin on %s", s.node.KafkaAddr(), s.node.AdminAddr())
	return nil
}

// stop ends the node, if one runs.
func (s *demoRun) stop() error {
	if s.node == nil {
		return nil
	}
	n := s.node
	s.node = nil
	ctx, cancel := context.WithTimeout(context.Background(), s.config.DrainTimeout)
	defer cancel()
	return errors.Join(n.Stop(ctx), s.link.Close())
}

func (s *demoRun) admin() *client.Client { return client.New(s.node.AdminAddr(), nil) }

func (s *demoRun) create(ctx context.Context) error {
	partitions := int32(demoPartitions)
	_, err := s.admin().CreateTopic(ctx, client.NewTopic{Name: demoTopic, Partitions: &partitions, Configs: map[string]string{
		"segment.bytes": fmt.Sprint(demoSegment), "strandline.ack": "fsync", "retention.ms": "-1",
	}})
	return err
}

func (s *demoRun) kafka(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.node.KafkaAddr())}, opts...)...)
}

// produce returns the step that sends the input up to a percentage of its records.
func (s *demoRun) produce(percent int64, when string) func(context.Context) error {
	return func(ctx context.Context) error { return s.send(ctx, percent, when, func() {}) }
}

// send produces the next part of the input and remembers each record that is acknowledged.
func (s *demoRun) send(ctx context.Context, percent int64, when string, acknowledged func()) error {
	cl, err := s.kafka(kgo.DefaultProduceTopic(demoTopic), kgo.MaxBufferedBytes(2*maxLine), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	began := time.Now()
	first, end, bytes, seen := s.count, int64(s.records)*percent/100, s.bytes, int64(0)
	var failed error
	err = input(s.file, s.records, func(r *kgo.Record) {
		if seen++; seen <= first || seen > end {
			return
		}
		cl.Produce(ctx, r, func(r *kgo.Record, err error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil {
				failed = errors.Join(failed, err)
				return
			}
			s.sent[digestOf(r)]++
			s.count++
			acknowledged()
			s.bytes += int64(len(r.Key) + len(r.Value))
		})
	})
	if err := errors.Join(err, cl.Flush(ctx)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if failed != nil {
		return fmt.Errorf("produce: %w", failed)
	}
	s.report("produced %s %s: %s", human.Count(s.count-first, "record"), when, rate(s.count-first, s.bytes-bytes, time.Since(began)))
	return nil
}

// tier rolls the active segments and waits until every segment is uploaded.
func (s *demoRun) tier(ctx context.Context) error {
	a := s.admin()
	for p := range int32(demoPartitions) {
		if err := a.Roll(ctx, demoTopic, p); err != nil {
			return err
		}
	}
	for p := range int32(demoPartitions) {
		if err := a.Copy(ctx, demoTopic, p, true); err != nil {
			return err
		}
	}
	s.report("uploaded every segment and verified it in the bucket")
	return nil
}

func (s *demoRun) rebuild(ctx context.Context) error {
	rep, err := gateway.Rebuild(ctx, s.config, gateway.RebuildDeps{Log: s.log()})
	if err != nil {
		return err
	}
	s.report("rebuilt from the bucket alone:")
	if _, err := rep.WriteTo(s.out); err != nil {
		return err
	}
	if !rep.Whole() {
		return errors.New("the rebuild did not restore all data; see the report above")
	}
	return nil
}

// compare consumes the topic from its start and checks it against the acknowledged records.
func (s *demoRun) compare(ctx context.Context) error {
	cl, err := s.kafka(kgo.ConsumeTopics(demoTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	began := time.Now()
	var count, bytes int64
	unseen := maps.Clone(s.sent)
	for count < s.count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			return fmt.Errorf("consumed only %d of %d records: %w", count, s.count, err)
		}
		var bad error
		fetches.EachError(func(topic string, p int32, err error) { bad = errors.Join(bad, fmt.Errorf("%s-%d: %w", topic, p, err)) })
		fetches.EachRecord(func(r *kgo.Record) {
			d := digestOf(r)
			if unseen[d] == 0 {
				bad = errors.Join(bad, fmt.Errorf("partition %d, offset %d: the record differs from the acknowledged one", r.Partition, r.Offset))
			}
			delete(unseen, d)
			count++
			bytes += int64(len(r.Key) + len(r.Value))
		})
		if bad != nil {
			return bad
		}
	}
	if n := len(unseen); n > 0 {
		return fmt.Errorf("%s %s missing", human.Count(n, "acknowledged record"), human.Plural(n, "is", "are"))
	}
	s.report("consumed %s: %s", human.Count(count, "record"), rate(count, bytes, time.Since(began)))
	s.report("all %d records are the same: partition, offset, timestamp, key, value and headers", count)
	return nil
}

// table prints what each tier holds.
func (s *demoRun) table(ctx context.Context, when string) error {
	type tier struct{ segments, records, bytes int64 }
	tiers := map[string]*tier{"local": {}, "remote": {}}
	for p := range int32(demoPartitions) {
		segments, err := s.admin().Segments(ctx, demoTopic, p)
		if err != nil {
			return err
		}
		for _, g := range segments {
			for name, t := range tiers {
				if g.Tier == name || g.Tier == "both" {
					t.segments, t.records, t.bytes = t.segments+1, t.records+g.Next-g.Base, t.bytes+g.Bytes
				}
			}
		}
	}
	tw := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(tw, "%s:\n", when)
	fmt.Fprintln(tw, "tier\tsegments\trecords\tbytes\t")
	for _, name := range []string{"local", "remote"} {
		t := tiers[name]
		fmt.Fprintf(tw, "%s\t%d\t%d\t%d\t\n", name, t.segments, t.records, t.bytes)
	}
	return tw.Flush()
}

// serve blocks until an interrupt if --keep is set.
func (s *demoRun) serve(ctx context.Context) error {
	if !s.keep {
		return nil
	}
	addr := s.node.KafkaAddr()
	fmt.Fprintf(s.out, `
still serving; open the console at http://%[3]s/ or try:
  kcat -b %[1]s -L
  kcat -b %[1]s -C -t %[2]s -o beginning -c 5 -f '%%p/%%o %%k %%s\n'
  echo hello | kcat -b %[1]s -P -t %[2]s -k me
  kcat -b %[1]s -Q -t %[2]s:0:-2
  %[4]s topic describe %[2]s --admin %[3]s
  %[4]s segments %[2]s/0 --admin %[3]s
press Ctrl-C to stop
`, addr, demoTopic, s.node.AdminAddr(), program())
	<-ctx.Done()
	return nil
}

// program returns the command that started this process.
func program() string {
	if strings.Contains(os.Args[0], "go-build") {
		return "go run ./cmd/strandline"
	}
	return os.Args[0]
}

func rate(count, bytes int64, d time.Duration) string {
	sec := max(d.Seconds(), 1e-9)
	return fmt.Sprintf("%.0f records/s, %.1f MiB/s", float64(count)/sec, float64(bytes)/sec/(1<<20))
}
