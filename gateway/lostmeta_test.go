package gateway_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// The bucket still has the segments that compaction replaced, and the snapshot may predate that.
func TestLostMetadataRestoresNoDeletedKey(t *testing.T) {
	for seed := range uint64(3) {
		m := &compactionModel{t: t, rng: rand.New(rand.NewPCG(seed, 0)), table: map[string]string{}}
		c := testenv.Config()
		c.Cleaner.CheckInterval = time.Hour
		now := func() time.Time { return time.Now().Add(time.Duration(m.clock.Load())) }
		first, err := testenv.OpenAt(t, c, mem.New(), memory.New(), now)
		m.must(err)
		m.node = first
		first.CreateTopic("table", 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "0", "segment.bytes": "1024", "file.delete.delay.ms": "3600000"})
		// The second pass removes the tombstone, so only the first segment's rewrite hides the value.
		padding := strings.Repeat("x", 700)
		for i, value := range [][]byte{[]byte("value"), nil} {
			key := strings.Repeat("k", i+1)
			m.table[key] = padding
			draft, err := m.owner().Draft([]partition.Record{{Key: []byte("deleted"), Value: value, Timestamp: 1}, {Key: []byte(key), Value: []byte(padding), Timestamp: 1}})
			m.must(err)
			_, err = draft.Append(t.Context())
			m.must(errors.Join(err, m.owner().Roll(t.Context()), m.owner().CopyAll(t.Context())))
		}
		for range 4 {
			m.write()
		}
		for pass := range uint64(2) {
			if m.compact(); pass == seed {
				m.must(first.Broker().Snapshot(t.Context()))
			}
		}
		for o, err := range first.Bucket.List(t.Context(), remote.ListOptions{Prefix: remote.TopicsPrefix}) {
			if m.must(err); !strings.HasSuffix(o.Key, ".meta") {
				continue
			}
			disk, bucket := mem.New(), first.Bucket.Clone()
			m.must(bucket.Delete(t.Context(), o.Key))
			_, err = gateway.Rebuild(t.Context(), c, gateway.RebuildDeps{FS: disk, Bucket: bucket, Now: now})
			m.must(err)
			m.node, err = testenv.OpenAt(t, c, disk, bucket, now)
			m.must(err)
			m.node.Broker().Settle(t.Context())
			m.check()
			m.node.Shutdown()
		}
	}
}
