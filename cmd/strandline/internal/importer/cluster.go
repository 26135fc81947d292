package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Cluster is a running Kafka cluster. It is read without a consumer group.
type Cluster struct {
	kafka *kgo.Client
	admin *kadm.Client
	names []string
	ids   map[string]kadm.TopicID // zero before Kafka 2.8
	known kadm.ListedGroups       // the groups that have had offsets of the topics
}

// NewCluster returns a source that connects on first use. The caller must close it.
func NewCluster(brokers []string, options ...kgo.Opt) (*Cluster, error) {
	kafka, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(brokers...), kgo.ClientID("strandline-import"), kgo.RetryTimeout(10 * time.Second),
		kgo.BrokerMaxReadBytes(client.MaxImportBytes + chunkBytes),
		kgo.MetadataMinAge(10 * time.Millisecond), // also the lifetime of kadm's cached metadata
	}, options...)...)
	if err != nil {
		return nil, err
	}
	return &Cluster{
		kafka: kafka, admin: kadm.NewClient(kafka), ids: map[string]kadm.TopicID{}, known: kadm.ListedGroups{},
	}, nil
}

// Close closes the connections.
func (c *Cluster) Close() { c.kafka.Close() }

func (c *Cluster) describe(ctx context.Context, names []string) (description, error) {
	d := description{live: true}
	m, err := c.admin.Metadata(ctx, names...)
	if err != nil {
		return d, fmt.Errorf("connect to the source: %w (check --from and the TLS and SASL flags)", err)
	}
	for _, t := range m.Topics.Sorted() {
		if len(names) == 0 && isInternal(t.Topic) {
			continue
		}
		if t.Err != nil {
			return d, fmt.Errorf("find topic %s in the source: %w", t.Topic, t.Err)
		}
		c.names, c.ids[t.Topic] = append(c.names, t.Topic), t.ID
		identity := fmt.Sprintf("cluster %s, topic ID %s", m.Cluster, tiers.TopicID(t.ID))
		configs, err := c.configs(ctx, t.Topic)
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			d.notes = append(d.notes,
				t.Topic+": the source denies DescribeConfigs, so the settings are unknown and nothing will expire")
		} else if err != nil {
			return d, fmt.Errorf("read the settings of topic %s in the source: %w", t.Topic, err)
		}
		d.topics = append(d.topics, sourceTopic{t.Topic, identity, configs})
	}
	return d, nil
}

func (c *Cluster) configs(ctx context.Context, topic string) (map[string]string, error) {
	all, err := c.admin.DescribeTopicConfigs(ctx, topic)
	if err != nil {
		return nil, err
	}
	r, err := all.On(topic, nil)
	if err = cmp.Or(err, r.Err); err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, setting := range r.Configs {
		if setting.Value != nil {
			out[setting.Key] = *setting.Value
		}
	}
	return out, nil
}

func (c *Cluster) bounds(ctx context.Context) (map[string][]bounds, error) {
	m, err := c.admin.Metadata(ctx, c.names...)
	if err != nil {
		return nil, fmt.Errorf("read the source's metadata: %w", err)
	}
	for _, name := range c.names {
		if t := m.Topics[name]; errors.Is(t.Err, kerr.UnknownTopicOrPartition) || t.Err == nil && t.ID != c.ids[name] {
			return nil, permanent("topic %s was deleted in the source", name)
		}
	}
	// In this order, start <= stable <= end holds although the offsets move.
	var lists [3]kadm.ListedOffsets
	for i, list := range []func(context.Context, ...string) (kadm.ListedOffsets, error){
		c.admin.ListStartOffsets, c.admin.ListCommittedOffsets, c.admin.ListEndOffsets,
	} {
		if lists[i], err = list(ctx, c.names...); err != nil {
			return nil, fmt.Errorf("list the source's offsets: %w", err)
		}
	}
	out := map[string][]bounds{}
	for _, name := range c.names {
		t := m.Topics[name]
		if t.Err != nil {
			return nil, fmt.Errorf("find topic %s in the source: %w", name, t.Err)
		}
		for index := range int32(len(t.Partitions)) {
			var at [3]tiers.Offset
			for i, list := range lists {
				o, ok := list.Lookup(name, index)
				if !ok || o.Err != nil || o.Offset < 0 {
					return nil, fmt.Errorf("list the source's offsets of %s/%d: %w",
						name, index, cmp.Or[error](o.Err, kerr.LeaderNotAvailable))
				}
				at[i] = tiers.Offset(o.Offset)
			}
			p := t.Partitions[index]
			out[name] = append(out[name],
				bounds{start: at[0], stable: at[1], end: at[2], leader: p.Leader, epoch: p.LeaderEpoch})
		}
	}
	return out, nil
}

func (*Cluster) locate(tp tiers.TopicPartition, _ tiers.Offset) string {
	return fmt.Sprintf("%s/%d in the source", tp.Topic, tp.Partition)
}

// maxEmptyFetches is how often a fetch below the end may return nothing. That happens under a quota,
// and while the source reads its own remote storage, so it never proves that the offsets are empty.
const maxEmptyFetches = 20

func (c *Cluster) read(ctx context.Context, tp tiers.TopicPartition, b bounds, from, to tiers.Offset, f visitor) error {
	for empty := 0; from < to; {
		p, err := c.fetch(ctx, tp, b, from)
		if err != nil {
			return fmt.Errorf("fetch offset %d of %s: %w", from, c.locate(tp, from), err)
		}
		next, err := visitFetched(p, from, to, f)
		if invalid, ok := errors.AsType[invalidBatch](err); ok {
			return permanent("%s, offset %d: %w", c.locate(tp, next), next, invalid.error)
		}
		switch {
		case err != nil:
			return err
		case next > from:
			from, empty = next, 0
		case empty == maxEmptyFetches:
			return fmt.Errorf("%s returns no records at offset %d", c.locate(tp, from), from)
		default:
			empty++
			_ = pause(ctx, 100*time.Millisecond) // the next fetch reports the end of ctx
		}
	}
	return nil
}

// fetch names the leader epoch, so it fails after an election, which may have truncated the log.
func (c *Cluster) fetch(
	ctx context.Context, tp tiers.TopicPartition, b bounds, from tiers.Offset,
) (kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch = tp.Partition, b.epoch
	p.FetchOffset, p.PartitionMaxBytes = int64(from), chunkBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel, req.SessionEpoch = 500, 1, chunkBytes, 1, -1
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic: tp.Topic, TopicID: c.ids[tp.Topic],
		Partitions: []kmsg.FetchRequestTopicPartition{p},
	}}
	resp, err := req.RequestWith(ctx, c.kafka.Broker(int(b.leader)))
	if err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return kmsg.FetchResponseTopicPartition{}, kerr.ErrorForCode(resp.ErrorCode)
	}
	out := resp.Topics[0].Partitions[0]
	return out, kerr.ErrorForCode(out.ErrorCode)
}

// invalidBatch distinguishes an error in the source's bytes from one of the visitor.
type invalidBatch struct{ error }

// visitFetched visits the complete batches of a read_committed response that overlap [from, to), and
// returns the offset to continue at.
func visitFetched(p kmsg.FetchResponseTopicPartition, from, to tiers.Offset, f visitor) (tiers.Offset, error) {
	pending, aborting := p.AbortedTransactions, map[int64]bool{}
	slices.SortFunc(pending, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	for rest := p.RecordBatches; from < to; {
		h, err := parseHeader(rest)
		if errors.Is(err, errIncomplete) || err == nil && h.Size() > int64(len(rest)) {
			break
		}
		b, marker := batch.Batch{Header: h}, noMarker
		if err == nil {
			b.Bytes, rest = rest[:h.Size()], rest[h.Size():]
			_, err = batch.CheckStored(b.Bytes)
		}
		if err == nil {
			marker, err = markerOf(b)
		}
		if err != nil {
			return from, invalidBatch{err}
		}
		if h.BaseOffset >= to {
			return to, nil
		}
		for ; len(pending) > 0 && tiers.Offset(pending[0].FirstOffset) <= h.Last(); pending = pending[1:] {
			aborting[pending[0].ProducerID] = true
		}
		if marker == abortMarker {
			delete(aborting, h.ProducerID)
		}
		if h.Next() <= from {
			continue
		}
		if err := f(b, !h.Control() && (!h.Transactional() || !aborting[h.ProducerID])); err != nil {
			return from, err
		}
		from = h.Next()
	}
	return from, nil
}
