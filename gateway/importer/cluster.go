package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/tiers"
)

// retryTimeout is how long one request to the source is repeated.
const retryTimeout = 10 * time.Second

// Cluster is a running Kafka cluster. It is read without a consumer group.
type Cluster struct {
	kafka *kgo.Client
	admin *kadm.Client

	// Only describe uses these.
	described bool // the source has answered DescribeConfigs
	refused   bool // it has refused the request

	mu    sync.Mutex
	holes map[tiers.TopicPartition]knownHole // the last offsets that had no batch
}

// NewCluster returns a source that connects on first use. The caller must close it.
func NewCluster(brokers []string, options ...kgo.Opt) (*Cluster, error) {
	kafka, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(brokers...), kgo.ClientID("strandline-import"), kgo.RetryTimeout(retryTimeout),
		kgo.BrokerMaxReadBytes(client.MaxImportBytes + importbatch.ChunkBytes),
		kgo.MetadataMinAge(10 * time.Millisecond), // also the lifetime of kadm's cached metadata
	}, options...)...)
	if err != nil {
		return nil, err
	}
	return &Cluster{kafka: kafka, admin: kadm.NewClient(kafka), holes: map[tiers.TopicPartition]knownHole{}}, nil
}

// Close closes the connections.
func (c *Cluster) Close() { c.kafka.Close() }

// metadata describes the named topics, or all, as the source has them now. kadm alone would answer from
// the client's cache, and the final step could then miss a topic or a partition.
func (c *Cluster) metadata(ctx context.Context, names ...string) (kadm.Metadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	if _, err := c.kafka.RequestCachedMetadata(ctx, req, time.Nanosecond); err != nil {
		return kadm.Metadata{}, err
	}
	return c.admin.Metadata(ctx, names...)
}

func (c *Cluster) describe(ctx context.Context, s selection) (description, error) {
	d := description{live: true}
	m, err := c.metadata(ctx, s.names...)
	if err != nil {
		return d, fmt.Errorf("connect to the source: %w (check --from and the TLS and SASL flags)", err)
	}
	d.origin = fmt.Sprintf("cluster %s, ", m.Cluster)
	for _, t := range m.Topics.Sorted() {
		if len(s.names) == 0 && isInternal(t.Topic) {
			continue
		}
		found := sourceTopic{name: t.Topic, id: tiers.TopicID(t.ID), count: max(len(t.Partitions), 1)}
		found.identity = fmt.Sprintf("%stopic ID %s", d.origin, found.id)
		if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
			found.err = errDeleted
		} else if t.Err != nil {
			found.err = fmt.Errorf("find topic %s in the source: %w", t.Topic, t.Err)
		}
		d.topics = append(d.topics, found)
	}
	unknown, err := c.readConfigs(ctx, m.Brokers.NodeIDs(), d.topics)
	for _, t := range d.topics {
		if t.err == nil && t.configs == nil {
			d.notes = append(d.notes, fmt.Sprintf("%s: the source refuses DescribeConfigs (%v), "+
				"so the settings are unknown and nothing will expire", t.name, unknown[t.name]))
		}
	}
	return d, err
}

func (c *Cluster) bounds(ctx context.Context, topics []sourceTopic) (map[string][]bounds, map[string]error, error) {
	names := slices.Collect(maps.Keys(namesOf(topics)))
	m, err := c.metadata(ctx, names...)
	if err != nil {
		return nil, nil, fmt.Errorf("read the source's metadata: %w", err)
	}
	// In this order, start <= stable <= end holds although the offsets move.
	var lists [3]kadm.ListedOffsets
	var failure error // of the brokers that did not answer
	for i, list := range []func(context.Context, ...string) (kadm.ListedOffsets, error){
		c.admin.ListStartOffsets, c.admin.ListCommittedOffsets, c.admin.ListEndOffsets,
	} {
		lists[i], err = list(ctx, names...)
		if _, partial := errors.AsType[*kadm.ShardErrors](err); err != nil && !partial {
			return nil, nil, fmt.Errorf("list the source's offsets: %w", err)
		}
		failure = cmp.Or(failure, err)
	}
	out, errs := map[string][]bounds{}, map[string]error{}
	for _, t := range topics {
		if all, err := boundsOf(t, m.Topics[t.name], lists, failure); err != nil {
			errs[t.name] = err
		} else {
			out[t.name] = all
		}
	}
	return out, errs, nil
}

func boundsOf(s sourceTopic, t kadm.TopicDetail, lists [3]kadm.ListedOffsets, failure error) (out []bounds, _ error) {
	switch {
	case errors.Is(t.Err, kerr.UnknownTopicOrPartition), t.Err == nil && t.Topic != "" && tiers.TopicID(t.ID) != s.id:
		return nil, errDeleted
	case t.Err != nil || len(t.Partitions) == 0:
		return nil, fmt.Errorf("find topic %s in the source: %w", s.name, cmp.Or[error](t.Err, kerr.LeaderNotAvailable))
	}
	for index := range int32(len(t.Partitions)) {
		var at [3]tiers.Offset
		for i, list := range lists {
			o, ok := list.Lookup(s.name, index)
			if !ok || o.Err != nil || o.Offset < 0 {
				return nil, fmt.Errorf("list the source's offsets of %s/%d: %w",
					s.name, index, cmp.Or[error](o.Err, failure, kerr.LeaderNotAvailable))
			}
			at[i] = tiers.Offset(o.Offset)
		}
		p := t.Partitions[index]
		out = append(out, bounds{
			start: at[0], stable: at[1], end: at[2],
			leader: p.Leader, epoch: p.LeaderEpoch, id: s.id, compacted: s.everCompacted,
		})
	}
	return out, nil
}

func (*Cluster) locate(tp tiers.TopicPartition, _ tiers.Offset) string {
	return fmt.Sprintf("%s/%d in the source", tp.Topic, tp.Partition)
}
