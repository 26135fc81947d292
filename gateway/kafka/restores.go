package kafka

// Clients run through a deletion and its undo. A consumer that finds no offset, or whose position is out of range,
// resets that position and skips or repeats records. So until a restored topic opens, every request about its
// records or offsets gets an error that clients retry. Metadata lists no partitions, as for a topic that Kafka is
// still creating, so groups do not assign any and go on reading their other topics.

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

func errRestoring(t control.Topic) error {
	return tiers.E(tiers.NotLeader, "serve", t.Name, "the topic is being restored, and opens once that is complete")
}

// restoringAmong returns the names of the requested topics that are being restored.
func (s *Server) restoringAmong(requested []kmsg.OffsetFetchRequestGroupTopic) map[string]bool {
	names := map[string]bool{}
	for _, r := range requested {
		if t, _ := s.dir.Topic(s.nameOf(r.Topic, r.TopicID)); topicconfig.Restoring(t.Configs) {
			names[t.Name] = true
		}
	}
	return names
}

// restoredDirectory is a directory whose topics can have been restored from the trash.
type restoredDirectory interface {
	Originals(ctx context.Context, topic string, index int32) ([]trash.Original, error)
}

// originalWith returns the deleted partition that had a leader epoch, if the given one was restored from it. A consumer
// that ran through the deletion and its undo has such an epoch. The log would end it at offset 0, and the consumer
// would start over.
func (s *Server) originalWith(
	c *call, topic string, index int32, epoch tiers.LeaderEpoch,
) (_ trash.Original, found bool, _ error) {
	d, ok := s.dir.(restoredDirectory)
	t, _ := s.dir.Topic(topic)
	if !ok || index < 0 || int(index) >= len(t.Partitions) || epoch >= t.Partitions[index].FirstEpoch {
		return trash.Original{}, false, nil
	}
	if c.originalsDeadline.IsZero() {
		c.originalsDeadline = time.Now().Add(trash.OriginalsWait)
	}
	ctx, cancel := context.WithDeadline(c.gone, c.originalsDeadline)
	defer cancel()
	originals, err := d.Originals(ctx, topic, index)
	for _, o := range originals {
		if o.HasEpoch(epoch) {
			return o, true, nil
		}
	}
	return trash.Original{}, false, err
}

// noteOriginal spares p the check for divergence if its position is one that a restore has kept. A fetch must agree
// with OffsetForLeaderEpoch there, or kafka-python alternates between the two forever.
func (f *fetching) noteOriginal(c *call, p *pull) (code int16) {
	w := p.want
	if w.fetched < 0 {
		return codeNone
	}
	o, found, err := f.srv.originalWith(c, f.srv.nameOf(w.name, w.id), w.index, w.fetched)
	if err != nil { // Java's consumer throws on most other codes, including REQUEST_TIMED_OUT
		return codeStorage
	}
	p.restored = found && w.offset <= o.End
	return codeNone
}

// fetchedEpoch returns the epoch that the log must have before the fetch offset, or NoEpoch.
func (p *pull) fetchedEpoch() tiers.LeaderEpoch {
	if p.restored {
		return tiers.NoEpoch
	}
	return p.want.fetched
}
