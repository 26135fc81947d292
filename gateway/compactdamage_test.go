package gateway

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers/remote"
)

// compactedSite has one rewritten segment. Its source is deleted but still in the newest snapshot.
func compactedSite(t *testing.T) *site {
	t.Helper()
	s := newSite(t, func(c *Config) {
		c.Topics.Defaults["cleanup.policy"], c.Topics.Defaults["file.delete.delay.ms"] = "compact", "0"
	})
	s.write(0, 10)
	cl := kafkaClient(t, s.Node)
	s.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("9"), Value: []byte("new")}).FirstErr())
	cl.Close()
	copyOrders(t, s.Node)
	stopNode(t, s.Node)
	s.start()
	_, err := mustOwner(t, s.Node).Compact(t.Context())
	s.must(err)
	s.awaitOneSegment()
	return s
}

func (s *site) awaitOneSegment() {
	eventually(s.t, "the deletion of replaced objects", func() bool {
		objects := 0
		for range s.objects.List(s.t.Context(), remote.ListOptions{Prefix: remote.TopicsPrefix}) {
			objects++
		}
		return objects == 2
	})
}

func TestRebuildAfterDamageToARewrite(t *testing.T) {
	for name, damage := range map[string]func(*site){
		"lost metadata": func(s *site) { s.removeObject(0, ".meta") },
		"uploaded again": func(s *site) {
			s.removeObject(0, ".log")
			s.send(10)    // eviction by size needs a later record
			_ = s.evict() // finds the object missing
			copyOrders(s.t, s.Node)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := compactedSite(t)
			damage(s)
			s.kill()
			if rep := s.rebuild(false); !rep.Whole() {
				t.Fatalf("%+v", rep.Partitions)
			}
			s.must(s.read(0))
		})
	}
}
