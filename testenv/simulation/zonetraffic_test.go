package simulation

// Clients that stay in their zone, with each node in a zone of its own.

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
)

// zones is a cluster in which a leads, b has a replica, and c has none.
type zones struct {
	*world
	t       *testing.T
	a, b, c *machine
	crossed atomic.Int64 // the bytes that nodes and clients have exchanged with other zones
}

func zoneOf(node int32) string  { return fmt.Sprint("zone-", node) }
func hintFor(node int32) string { return "app,diskless_az=" + zoneOf(node) }

func TestZones(t *testing.T) {
	for name, play := range map[string]func(*zones){
		"hint": (*zones).hint, "follower": (*zones).follower, "rewrite": (*zones).rewriteReachesFollower,
	} {
		t.Run(name, func(t *testing.T) {
			z := &zones{t: t}
			directedAfter(t, z.prepare, func(w *world, a, b, c *machine) {
				z.a, z.b, z.c = a, b, c
				level := checked(a.admin().RaiseFormatLevel(w.ctx, 2))(w).FormatLevel
				for _, m := range w.machines {
					w.awaitEqual("the format level", func() any { return m.sumOf("strandline_format_level") }, level)
				}
				play(z)
			})
		})
	}
}

func (z *zones) prepare(w *world) {
	z.world = w
	w.tune = func(c *gateway.Config) {
		defaults(c)
		c.NodeRack, c.Cluster.Lease, c.Diskless.FlushInterval = zoneOf(c.NodeID), 20*time.Second, 50*time.Millisecond
	}
	w.intercept = func(_ *machine, deps *gateway.Deps) {
		dial := deps.Dial
		deps.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return meteredConn{conn, &z.crossed}, nil
		}
	}
}

// meteredConn counts the bytes in both directions.
type meteredConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.bytes.Add(int64(n))
	return n, err
}

// sumOf returns the sum of a metric's series on m.
func (m *machine) sumOf(metric string) (sum float64) {
	series := regexp.MustCompile(`(?m)^` + metric + `(?:\{.*\})? (\S+)$`)
	for _, match := range series.FindAllStringSubmatch(checked(m.admin().Metrics(m.w.ctx))(m.w), -1) {
		sum += checked(strconv.ParseFloat(match[1], 64))(m.w)
	}
	return sum
}

// near returns an application in the zone of home, whose traffic with the other nodes is counted.
func (z *zones) near(home *machine, p *partition) *application {
	a := z.connect(p)
	for _, m := range z.machines {
		if m != home {
			a.conns[m.id] = meteredConn{checked(z.clients.Dial(z.ctx, m.kafkaAddress()))(z.world), &z.crossed}
		}
	}
	return a
}

func (z *zones) withHint(home *machine, p *partition) *application {
	a := z.near(home, p)
	a.client.id = hintFor(home.id)
	return a
}

func (z *zones) withRack(home *machine, p *partition) *application {
	a := z.near(home, p)
	a.rack = zoneOf(home.id)
	return a
}

func randomKiBs(n int) (values []string) {
	for range n {
		value := make([]byte, 1024)
		rand.Read(value)
		values = append(values, string(value))
	}
	return values
}

// writeKiBs writes values of 1 KiB in batches that fit max.message.bytes.
func (a *application) writeKiBs(values []string) {
	for records := range slices.Chunk(unkeyed(values), 500) {
		a.write(records...)
	}
}

// expect checks that the records from an offset begin with these values.
func (a *application) expect(from int64, want ...string) {
	got := valuesIn(a.read(from, len(want)))
	for i := range want {
		a.w.require(got[i] == want[i], "record %d from offset %d is %.20q, want %.20q", i, from, got[i], want[i])
	}
}

// staysInZone checks that under 5% of the record bytes that work moves cross a zone.
func (z *zones) staysInZone(what string, recordBytes int, work func()) {
	before := z.crossed.Load()
	work()
	percent := 100 * float64(z.crossed.Load()-before) / float64(recordBytes)
	report := fmt.Sprintf("%s: %.2f%% of %d KiB crossed a zone", what, percent, recordBytes>>10)
	z.t.Log(report)
	z.require(percent < 5, "%s", report)
}

// awaitLeaderFor waits until every node names the same leader of p to a client.
func (z *zones) awaitLeaderFor(clientID string, p *partition, want *machine) {
	c := z.newClient()
	defer c.close()
	c.id = clientID
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &p.topic.name}}}
	for _, m := range z.machines {
		z.retry("the leader for "+clientID, func() error {
			topic := checked(send[*kmsg.MetadataResponse](c, m.id, requestTimeout, req))(z.world).Topics[0]
			if len(topic.Partitions) == 0 || topic.Partitions[0].Leader != want.id {
				return fmt.Errorf("%s responds %+v, want leader %d", m.name, topic, want.id)
			}
			return nil
		})
	}
}

// evict uploads p, and waits until only remote segments have the offsets below end.
func (z *zones) evict(p *partition, end int) {
	z.a.upload(p)
	z.must(z.a.configure(p, settings{"local.retention.bytes": "0"}))
	z.retry("the eviction", func() error {
		err := z.a.admin().Retain(z.ctx, p.topic.name, 0, true)
		if d := checked(z.a.admin().Topic(z.ctx, p.topic.name))(z.world).Detail[0]; d.LocalLogStart < int64(end) {
			return errors.Join(err, fmt.Errorf("%+v", d))
		}
		return nil
	})
}

func (z *zones) hint() {
	p := z.createOn("direct", settings{"diskless.enable": "true"}, z.a, z.b)
	z.awaitLeaderFor(hintFor(3)+"-StreamThread-1-producer", p, z.c)
	z.awaitLeaderFor(hintFor(3), z.createOn("classic", nil, z.a, z.b), z.a)
	z.awaitLeaderFor("app", p, z.a)
	z.awaitLeaderFor(hintFor(30), p, z.a)

	const each = 2000
	values := randomKiBs(nodes * each)
	z.staysInZone("producers and consumers in three zones", 2*len(values)<<10, func() {
		for i, m := range z.machines { // each consumer reads what was written in another zone
			written := values[i*each:][:each]
			var consumer sync.WaitGroup
			consumer.Go(func() { z.withHint(z.machines[m.id%nodes], p).expect(int64(i*each), written...) })
			z.withHint(m, p).writeKiBs(written)
			consumer.Wait()
		}
	})
	z.evict(p, len(values))
	z.staysInZone("remote segments", len(values)<<10, func() {
		consumer := z.withHint(z.c, p)
		consumer.isolation = 1
		consumer.expect(0, values...)
	})

	a := z.withHint(z.c, p)
	req := &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 2000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: p.topic.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 10}},
	}}}
	a.request("DeleteRecords of", func(node int32) error {
		resp := checked(send[*kmsg.DeleteRecordsResponse](a.client, node, requestTimeout, req))(z.world)
		return a.judge("DeleteRecords", resp.Topics[0].Partitions[0].ErrorCode)
	})
	z.equal(ask[*kmsg.FetchResponse](z.c, fetchRequest(p, 0)).Topics[0].Partitions[0].ErrorCode,
		kerr.OffsetOutOfRange.Code)
	a.expect(a.offset(earliest), values[10:20]...)
}

func (z *zones) follower() {
	for name, configs := range map[string]settings{
		"disk-first": {"min.insync.replicas": "2"}, "object-first": {"diskless.enable": "true"},
	} {
		p, values := z.createOn(name, configs, z.a, z.b), randomKiBs(2000)
		z.awaitHealthy(p)
		z.awaitLeaderFor("app", p, z.a)
		z.connect(p).writeKiBs(values)
		z.staysInZone(name, len(values)<<10, func() { z.withRack(z.b, p).expect(0, values...) })
		z.withRack(z.c, p).expect(0, values...) // that zone has no replica

		z.writeValues(p, "small")
		waited, later := z.waitingFetch(p, 2000), strings.Join(randomKiBs(20), "")
		z.writeValues(p, later)
		z.require(bytes.Contains(<-waited, []byte(later)), "%s: a waiting fetch lacks the record that arrived", name)
	}
}

// waitingFetch returns once a fetch on b has read some records, and waits for 10 kB of them.
func (z *zones) waitingFetch(p *partition, from int64) <-chan []byte {
	const metric = "strandline_read_bytes_total"
	req := fetchRequest(p, from)
	req.Rack, req.MinBytes, req.MaxWaitMillis = zoneOf(z.b.id), 10_000, 30_000
	read, records, a := z.b.sumOf(metric), make(chan []byte, 1), z.connect(p).through(z.b)
	z.tasks.Go(func() {
		defer close(records)
		a.request("a waiting fetch of", func(node int32) error {
			resp := checked(send[*kmsg.FetchResponse](a.client, node, time.Minute, req))(z.world)
			part := resp.Topics[0].Partitions[0]
			if part.ErrorCode == 0 {
				records <- part.RecordBatches
			}
			return kerr.ErrorForCode(part.ErrorCode)
		})
	})
	z.await("the first read of the fetch", func() bool { return z.b.sumOf(metric) > read })
	return records
}

// The follower keeps the superseded record on its disk, and does not learn of the compaction.
func (z *zones) rewriteReachesFollower() {
	p := z.createOn("compacted", settings{
		"cleanup.policy": "compact", "min.insync.replicas": "2", "min.cleanable.dirty.ratio": "1",
	}, z.a, z.b)
	z.awaitHealthy(p)
	producer := z.connect(p)
	producer.write(keyed("key", "superseded"))
	producer.write(keyed("key", "current"))
	z.withRack(z.b, p).expect(0, "superseded", "current")

	// This fetch has read the superseded record, and waits for more bytes during the compaction.
	waited := z.waitingFetch(p, 0)
	z.a.upload(p)
	z.retry("a pass", func() error { return z.a.compact(p) })
	waiting := len(waited) == 0
	producer.write(keyed("other", strings.Repeat("x", 20_000)))
	z.require(!bytes.Contains(<-waited, []byte("superseded")) || !waiting,
		"a fetch that waited during the compaction returned the superseded record")
	z.withRack(z.b, p).expect(0, "current")
}
