package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ColdOptions configures Cold.
type ColdOptions struct {
	ConsumeOptions
	// Evict rolls, uploads and evicts the topic's local segments first. It requires Admin.
	Evict bool
	Yes   bool // allow evicting a topic that is not a benchmark topic
	// Bucket, if set, is used to read the same objects with plain ranged GETs. It requires Admin.
	Bucket     remote.Bucket
	RangeBytes int64 // size of each GET
}

// Valid checks the options.
func (o *ColdOptions) Valid() error {
	switch {
	case o.Evict && o.Admin == "":
		return errors.New("--evict needs --admin, because eviction uses the admin API")
	case o.Bucket != nil && o.Admin == "":
		return errors.New("--bucket needs --admin to list the topic's objects")
	case o.RangeBytes < 1:
		return errors.New("--range-bytes must be at least 1")
	}
	return o.ConsumeOptions.Valid()
}

// ColdReport holds the additional measurements of a cold run.
type ColdReport struct {
	RemoteOnly int64   `json:"remote_only_offsets"` // offsets that are only in the bucket
	Offsets    int64   `json:"offsets"`
	Evicted    float64 `json:"evict_s,omitempty"` // seconds to roll, upload and evict
	// Objects is the size of the consumed objects, estimated if a limit ended the run. FromBucket is
	// the part that the node downloaded instead of reading from its cache.
	Objects    int64        `json:"object_bytes,omitempty"`
	FromBucket int64        `json:"from_bucket_bytes"`
	Plain      *PlainReport `json:"plain,omitempty"`
	Ratio      float64      `json:"ratio_to_plain,omitempty"` // consumer throughput divided by Plain's; 0 unless the run was cold

	onDisk bool // some consumed records were on the node's disk
}

// coldTenths is the share of bytes, in tenths, that a cold run must read from the bucket.
const coldTenths = 9

// cold reports whether nearly everything came from the bucket.
func (c *ColdReport) cold() bool { return !c.onDisk && c.FromBucket*10 >= c.Objects*coldTenths }

// recordSources records how much of the consumed data came from the bucket.
func (c *ColdReport) recordSources(rep *Report, objects []client.Segment, limited bool) {
	for _, s := range objects {
		c.Objects += s.Bytes
	}
	read := c.Offsets
	if limited {
		read = min(read, rep.Records)
	}
	if read < c.RemoteOnly {
		c.Objects = int64(float64(c.Objects) * float64(read) / float64(c.RemoteOnly))
	}
	c.FromBucket = min(rep.Server.BucketDown, c.Objects)
	c.onDisk = c.RemoteOnly*10 < read*coldTenths
	switch {
	case c.onDisk:
		rep.note("not a cold read: part of the topic is on the node's disk; to compare with direct GETs, pass --evict " +
			"or wait for local retention")
	case !c.cold():
		rep.note("not a cold read: the node had part of the topic in its cache; to compare with direct GETs, restart " +
			"the node with an empty disk cache directory and run again")
	}
}

// compare sets the ratio to plain reads. It uses object bytes, because records may be
// compressed.
func (c *ColdReport) compare(seconds float64) {
	if c.cold() {
		c.Ratio = over(float64(c.Objects)/mebibyte/seconds, c.Plain.MiBPerSecond)
	}
}

// PlainReport measures ranged GETs of the same objects, bypassing the node.
type PlainReport struct {
	Requests     int64   `json:"requests"`
	Bytes        int64   `json:"bytes"`
	Seconds      float64 `json:"seconds"`
	MiBPerSecond float64 `json:"mib_per_s"`
	FirstByte    float64 `json:"first_byte_ms"` // measured with one GET before the others
	RangeBytes   int64   `json:"range_bytes"`
	Streams      int     `json:"streams"`
}

func (c *ColdReport) write(w io.Writer) {
	if c.Offsets > 0 {
		fmt.Fprintf(w, "in the bucket only\t%d of %d offsets\n", c.RemoteOnly, c.Offsets)
	}
	if c.Evicted > 0 {
		fmt.Fprintf(w, "uploaded and evicted\tin %.2f s\n", c.Evicted)
	}
	if c.Objects > 0 {
		fmt.Fprintf(w, "from the bucket\t%.1f of %.1f MiB came from the bucket, the rest from the node's cache\n", float64(c.FromBucket)/mebibyte, float64(c.Objects)/mebibyte)
	}
	if p := c.Plain; p != nil {
		fmt.Fprintf(w, "direct GETs\t%.1f MiB\t%.1f MiB/s\tfirst byte after %.1f ms\t%s of %d B on %s\n",
			float64(p.Bytes)/mebibyte, p.MiBPerSecond, p.FirstByte, human.Count(p.Requests, "request"), p.RangeBytes, human.Count(p.Streams, "stream"))
		if c.Ratio > 0 {
			fmt.Fprintf(w, "consumer / direct GET throughput\t%.2f\n", c.Ratio)
		}
	}
}

// Cold consumes records that are only in the object store.
func Cold(ctx context.Context, o ColdOptions) (rep Report, err error) {
	rep = Report{Bench: "cold", Brokers: strings.Join(o.Brokers, ","), Topic: o.Topic, Clients: o.Clients, Cold: &ColdReport{}}
	var objects []client.Segment
	if o.Admin == "" {
		rep.note("without --admin, the records may have come from local disk instead of the object store")
	} else if objects, err = o.prepare(ctx, rep.Cold); err != nil {
		return rep, err
	}
	cleanup := o.Cleanup
	o.Cleanup = false // the objects are read once more
	runErr := o.into(ctx, &rep)
	if rep.Server != nil {
		rep.Cold.recordSources(&rep, objects, o.Limits != Limits{} || rep.Interrupted)
	}
	if runErr == nil && o.Bucket != nil && ctx.Err() == nil {
		if rep.Cold.Plain, err = o.plain(ctx, objects, rep.Partitions); err == nil {
			rep.Cold.compare(rep.Seconds)
		}
	}
	if cleanup {
		err = errors.Join(err, o.cleanUp(ctx))
	}
	return rep, errors.Join(runErr, err)
}

func (o *ColdOptions) cleanUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	cl, err := o.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	_, done, err := o.topic(ctx, cl, TopicOptions{Cleanup: true}, false)
	return errors.Join(err, done(ctx))
}

// prepare evicts the topic if requested, and returns the segments that are only in the bucket.
func (o *ColdOptions) prepare(ctx context.Context, c *ColdReport) ([]client.Segment, error) {
	a := client.FromEnvironment(o.Admin)
	if o.Evict {
		if !ownTopic(o.Topic) && !o.Yes {
			return nil, reject("--evict would move all reads of topic %s to the object store, and its name does not begin with %s: pass --yes to confirm", o.Topic, TopicPrefix)
		}
		began := time.Now()
		if err := evict(ctx, a, o.Topic); err != nil {
			return nil, err
		}
		c.Evicted = time.Since(began).Seconds()
	}
	t, err := a.Topic(ctx, o.Topic)
	if err != nil {
		return nil, fmt.Errorf("describe topic %s: %w", o.Topic, err)
	}
	var objects []client.Segment
	for _, p := range t.Detail {
		c.RemoteOnly += max(0, p.LocalLogStart-p.LogStart)
		c.Offsets += p.HighWatermark - p.LogStart
		segments, err := a.Segments(ctx, o.Topic, p.Index)
		if err != nil {
			return nil, err
		}
		for _, s := range segments {
			if s.Tier == "remote" {
				objects = append(objects, s)
			}
		}
	}
	if c.RemoteOnly == 0 && c.Offsets > 0 {
		return nil, fmt.Errorf("every record of topic %s is on the node's disk: pass --evict, or wait for local retention", o.Topic)
	}
	return objects, nil
}

// plain reads the objects with ranged GETs, using one stream per partition. It runs after the
// consumer, so it benefits from any caching in the store.
func (o *ColdOptions) plain(ctx context.Context, objects []client.Segment, streams int) (*PlainReport, error) {
	if len(objects) == 0 {
		return nil, errors.New("cannot measure direct reads from --bucket: no segment of the topic is stored only in the bucket")
	}
	p := &PlainReport{RangeBytes: o.RangeBytes, Streams: streams}
	var err error
	if p.FirstByte, err = o.firstByte(ctx, objects[0]); err != nil {
		return nil, err
	}
	var requests, bytes atomic.Int64
	began := time.Now()
	g, gctx := errgroup.WithContext(ctx)
	queue := make(chan client.Segment, len(objects))
	for _, s := range objects {
		queue <- s
	}
	close(queue)
	for range streams {
		g.Go(func() error {
			buf := make([]byte, o.RangeBytes)
			for s := range queue {
				for off := int64(0); off < s.Bytes; off += o.RangeBytes {
					n := min(o.RangeBytes, s.Bytes-off)
					if _, err := o.Bucket.ReadAt(gctx, s.Key, buf[:n], off); err != nil {
						return fmt.Errorf("download %s directly from the bucket: %w", s.Key, err)
					}
					requests.Add(1)
					bytes.Add(n)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	p.Requests, p.Bytes, p.Seconds = requests.Load(), bytes.Load(), time.Since(began).Seconds()
	p.MiBPerSecond = over(float64(p.Bytes)/mebibyte, p.Seconds)
	return p, nil
}

// firstByte measures the time to the first byte of an object, in milliseconds, on an established
// connection.
func (o *ColdOptions) firstByte(ctx context.Context, s client.Segment) (float64, error) {
	one := make([]byte, 1)
	var took time.Duration
	for range 2 { // the first one connects
		began := time.Now()
		if _, err := o.Bucket.ReadAt(ctx, s.Key, one, 0); err != nil {
			return 0, fmt.Errorf("download %s directly from the bucket: %w", s.Key, err)
		}
		took = time.Since(began)
	}
	return float64(took.Nanoseconds()) / 1e6, nil
}
