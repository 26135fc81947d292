// Package restore tests that a node which is rebuilt from a bucket, or from a bad copy of one, destroys nothing.
package restore

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const month = 31 * 24 * time.Hour

type settings = map[string]string

// site is a node with a clock that the test advances. Its bucket has the same clock.
type site struct {
	*testenv.Node
	t       *testing.T
	ahead   atomic.Int64
	written map[string]int // records by topic
}

func (s *site) now() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func config(defaults settings) gateway.Config {
	c := testenv.Config()
	c.Topics.Defaults, c.Diskless.FlushInterval = settings{"file.delete.delay.ms": "0"}, time.Millisecond
	maps.Copy(c.Topics.Defaults, defaults)
	return c
}

func start(t *testing.T, defaults settings) *site {
	t.Helper()
	s := &site{t: t, written: map[string]int{}}
	s.open(defaults, mem.New(), memory.New())
	return s
}

func (s *site) open(defaults settings, disk *mem.FS, b *memory.Bucket) {
	s.t.Helper()
	n, err := testenv.OpenAt(s.t, config(defaults), disk, b, s.now)
	must(s.t, err)
	s.Node = n
	s.settle()
}

// settle waits until no partition is opening or about to change its leader epoch for a switch.
func (s *site) settle() {
	s.t.Helper()
	sealing := func(t control.Topic) bool {
		return t.Configs["diskless.enable"] == "true" && !t.Partitions[0].Seal.Sealed()
	}
	await.True(s.t, "settled partitions", func() bool {
		return !slices.ContainsFunc(s.Broker().Catalog().Topics(), sealing) && s.Broker().Health().Opening == 0
	})
}

// elsewhere is a bucket at another address than the original.
type elsewhere struct{ remote.Bucket }

func (elsewhere) String() string { return "s3://backup/main" }

// restore rebuilds b and serves it, on a machine that has the time of s and the given defaults.
func (s *site) restore(b *memory.Bucket, defaults settings, d gateway.RebuildDeps) (*site, rebuild.Report) {
	s.t.Helper()
	next, disk := &site{t: s.t, written: maps.Clone(s.written)}, mem.New()
	next.ahead.Store(s.ahead.Load())
	b.SetClock(next.now)
	d.FS, d.Now, d.Bucket = disk, next.now, cmp.Or(d.Bucket, remote.Bucket(b))
	report, err := gateway.Rebuild(s.t.Context(), config(defaults), d)
	must(s.t, err)
	next.open(defaults, disk, b)
	return next, report
}

// record names a record of partition 0. Its value is its name, so it can be found in any object.
type record struct {
	topic  string
	offset tiers.Offset
}

func (r record) String() string { return fmt.Sprintf("<<%s %d>>", r.topic, r.offset) }

var recordPattern = regexp.MustCompile(`<<([a-z-]+) (\d+)>>`)

func recordsIn(b *memory.Bucket) map[record]bool {
	found := map[record]bool{}
	for _, key := range b.Keys("") {
		content, _ := b.Bytes(key)
		for _, m := range recordPattern.FindAllSubmatch(content, -1) {
			offset, _ := strconv.Atoi(string(m[2]))
			found[record{string(m[1]), tiers.Offset(offset)}] = true
		}
	}
	return found
}

// write appends a record with a key of its own, and one that the next write supersedes.
func (s *site) write(topic string) {
	s.t.Helper()
	name := []byte(record{topic, tiers.Offset(s.written[topic])}.String())
	_, err := s.Admin().ProduceTo(s.t.Context(), topic, 0,
		client.Record{Key: name, Value: name}, client.Record{Key: []byte("k"), Value: []byte("superseded")})
	must(s.t, err)
	s.written[topic] += 2
}

func (s *site) upload(topic string) {
	s.t.Helper()
	await.Success(s.t, "an upload", func() error {
		return cmp.Or(s.Admin().Roll(s.t.Context(), topic, 0), s.Admin().Copy(s.t.Context(), topic, 0, true))
	})
}

// fill creates a topic with one uploaded segment.
func (s *site) fill(topic string, set settings) {
	s.t.Helper()
	s.CreateTopic(topic, 1, set)
	s.write(topic)
	s.upload(topic)
}

func (s *site) snapshot() {
	s.t.Helper()
	must(s.t, s.Broker().Snapshot(s.t.Context()))
}

// age restarts the node a month later, and runs everything that deletes.
func (s *site) age(defaults settings) {
	s.t.Helper()
	s.Shutdown()
	s.ahead.Add(int64(month))
	s.open(defaults, s.FS, s.Bucket)
	s.clean()
}

func (s *site) clean() {
	s.t.Helper()
	ctx, cancel := s.Context()
	defer cancel()
	for _, t := range s.Broker().Catalog().Topics() {
		await.Success(s.t, "retention", func() error {
			o, err := s.Broker().Owner(t.Name, 0)
			if err == nil {
				o.Compact(ctx) // most topics reject it
				return o.Retain(ctx)
			}
			if strings.Contains(err.Error(), "--accept-loss") {
				return nil // the partition is offline
			}
			return err
		})
	}
	_, err := s.Admin().Sweep(ctx, false, false)
	must(s.t, err)
}

func (s *site) serves(r record) bool {
	var got partition.ReadResult
	await.True(s.t, "a leader", func() bool { // the end of a switch begins a leader epoch
		o, err := s.Broker().Owner(r.topic, 0)
		if err == nil {
			got, err = o.Read(s.t.Context(), partition.ReadRequest{
				From: r.offset, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1, MinOne: true,
			})
		}
		return tiers.KindOf(err) != tiers.NotLeader && tiers.KindOf(err) != tiers.FencedLeaderEpoch
	})
	return bytes.Contains(got.Records, []byte(r.String()))
}

// wantKept checks whether the first record of a topic is served and in the bucket.
func (s *site) wantKept(topic string, want bool) {
	s.t.Helper()
	if r := (record{topic, 0}); s.serves(r) != want || recordsIn(s.Bucket)[r] != want {
		s.t.Errorf("%v: served %t, in the bucket %t, want %t", r, s.serves(r), recordsIn(s.Bucket)[r], want)
	}
}

func text(r rebuild.Report) string {
	var b strings.Builder
	r.WriteTo(&b)
	return b.String()
}

// transfer copies those of the keys that still exist.
func transfer(t *testing.T, to, from *memory.Bucket, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if content, ok := from.Bytes(key); ok {
			_, err := to.Put(t.Context(), key, remote.BytesBody(content), remote.PutOptions{})
			must(t, err)
		}
	}
}
