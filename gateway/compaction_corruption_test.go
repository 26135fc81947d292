package gateway

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// compactedSite has one rewritten segment. Its source is deleted but still in the newest snapshot.
func compactedSite(t *testing.T) *site {
	t.Helper()
	s := newSite(t, func(c *Config) {
		c.Topics.Defaults["cleanup.policy"], c.Topics.Defaults["file.delete.delay.ms"] = "compact", "0"
		c.Topics.Defaults["min.cleanable.dirty.ratio"] = "1"
	})
	s.write(0, 10)
	s.supersede("9")
	return s
}

// supersede overwrites a key, writes a snapshot and compacts.
func (s *site) supersede(key string) {
	t := s.t
	s.overwrite(key, []byte("new"))
	stopNode(t, s.Node)
	s.start()
	s.compact()
	s.awaitOneSegment()
}

func (s *site) overwrite(key string, value []byte) {
	cl := kafkaClient(s.t, s.Node)
	defer cl.Close()
	s.must(cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: "orders", Key: []byte(key), Value: value}).FirstErr())
	copyOrders(s.t, s.Node)
}

func (s *site) compact() {
	_, err := mustOwner(s.t, s.Node).Compact(s.t.Context())
	s.must(err)
}

func (s *site) awaitOneSegment() {
	await.True(s.t, "the deletion of replaced objects", func() bool {
		objects := 0
		for range s.objects.List(s.t.Context(), remote.ListOptions{Prefix: remote.TopicsPrefix}) {
			objects++
		}
		return objects == 2
	})
}

func TestRebuildAfterCorruptRewrite(t *testing.T) {
	for name, corrupt := range map[string]func(*site){
		"lost metadata": func(s *site) { s.removeObject(0, ".meta") },
		"lost metadata of the second generation": func(s *site) {
			s.supersede("8")
			s.removeObject(0, ".meta")
		},
		"uploaded again": func(s *site) {
			s.removeObject(0, ".log")
			s.send(10)    // eviction by size needs a later record
			_ = s.evict() // finds the object missing
			copyOrders(s.t, s.Node)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := compactedSite(t)
			corrupt(s)
			s.kill()
			if rep := s.rebuild(false); !rep.Whole() {
				t.Fatalf("%+v", rep.Partitions)
			}
			s.must(s.read(0))
		})
	}
}

// The sources are still in the bucket when objects of their rewrite are lost.
func TestRebuildDoesNotRestoreRemovedRecords(t *testing.T) {
	for name, c := range map[string]struct{ policy, lost string }{
		"superseded, metadata lost": {"", ".meta"}, "erased, metadata lost": {"key-prefix", ".meta"},
		"erased, records lost": {"key-prefix", ".log"}, "erased, both lost": {"key-prefix", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.must(s.api.AlterConfigs(t.Context(), "orders", map[string]*string{
				"cleanup.policy": new("compact"), "min.cleanable.dirty.ratio": new("1"), "file.delete.delay.ms": new("3600000"),
				"strandline.compaction.policy": &c.policy, "strandline.compaction.policy.config": new(`{"prefixes":["0"]}`),
			}))
			s.write(0, 10)
			s.overwrite("0", []byte("new"))
			sources := s.objects.Keys(remote.TopicsPrefix)
			s.compact()
			s.kill()
			for _, key := range s.objects.Keys(remote.TopicsPrefix) {
				if !slices.Contains(sources, key) && strings.HasSuffix(key, c.lost) {
					s.must(s.objects.Delete(t.Context(), key))
				}
			}
			whole := s.rebuild(false).Whole()
			res, err := mustOwner(t, s.Node).Poll(t.Context(), partition.PollRequest{From: partition.PollFirst, Count: 1, MaxBytes: 1 << 20})
			if whole != (c.lost == ".meta") || whole != (err == nil) || whole && res.Records[0].Offset != 1 {
				t.Fatalf("complete rebuild: %t; first record: %v, %v", whole, res.Records, err)
			}
		})
	}
}

func TestDeletedSegmentsLeaveTheDiskCache(t *testing.T) {
	for name, remove := range map[string]func(*site){
		"compaction":     func(s *site) { s.overwrite("0", nil); s.compact() },
		"topic deletion": func(s *site) { s.must(s.api.DeleteTopic(s.t.Context(), "orders")) },
		"compaction without this cache": func(s *site) { // as if another node were the leader
			restart := func(cacheDir string) {
				stopNode(s.t, s.Node)
				s.config.CacheDir, s.config.RetentionCheck = cacheDir, 100*time.Millisecond
				s.start()
			}
			restart("/other")
			s.overwrite("0", nil)
			s.compact()
			s.must(mustOwner(s.t, s.Node).Retain(s.t.Context()))
			restart("/cache")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, func(c *Config) {
				c.CacheDir, c.CacheDiskBytes = "/cache", 64<<20
				c.Topics.Defaults["cleanup.policy"], c.Topics.Defaults["file.delete.delay.ms"] = "compact", "0"
			})
			s.upload(1)
			s.rebuild(false)
			s.must(s.read(0))
			var chunk string
			await.True(t, "a cached chunk", func() bool {
				shards, _ := s.disk.ReadDir("/cache")
				for _, shard := range shards {
					files, _ := s.disk.ReadDir("/cache/" + shard.Name())
					for _, f := range files {
						if strings.HasSuffix(f.Name(), "-0") {
							chunk = "/cache/" + shard.Name() + "/" + f.Name()
						}
					}
				}
				return chunk != ""
			})
			remove(s)
			await.True(t, "the removal of the chunk", func() bool { _, err := s.disk.Stat(chunk); return err != nil })
		})
	}
}
