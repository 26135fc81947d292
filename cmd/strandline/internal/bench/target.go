package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// connectTime limits the wait for the server's first response.
const connectTime = 10 * time.Second

// Target is the server and the topic.
type Target struct {
	Brokers []string
	Topic   string
	Admin   string // admin address of a strandline node; optional

	ClusterID string // if set, Brokers must belong to this cluster
}

// TopicOptions controls the creation and deletion of the topic.
type TopicOptions struct {
	Create     bool // create the topic if it is missing
	Cleanup    bool // delete it afterwards, if this run created it or it is a benchmark topic
	Yes        bool // write to an existing topic whatever its name
	Partitions int32
	Replicas   int16
	Settings   map[string]string // of a new topic
}

// open returns a client that is connected to the server.
func (t *Target) open(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(t.Brokers...), kgo.ClientID("strandline-bench"), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(n int) time.Duration { return min(time.Second, 20*time.Millisecond<<min(n, 6)) }),
	}, opts...)...)
	if err != nil {
		return nil, err
	}
	bounded, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	if err := Ping(bounded, cl, t.ClusterID); err != nil {
		cl.Close()
		return nil, t.explain(err)
	}
	return cl, nil
}

// Ping connects a client and, unless clusterID is empty, checks that it has reached that cluster. The address
// that a node advertises can lead to another broker, for example if the node is behind a forwarded port.
func Ping(ctx context.Context, cl *kgo.Client, clusterID string) error {
	if err := cl.Ping(ctx); err != nil || clusterID == "" {
		return err
	}
	found, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	if err == nil && found.Cluster != clusterID {
		err = fmt.Errorf("the node's advertised address leads to cluster %s instead of its own, %s; pass --brokers",
			found.Cluster, clusterID)
	}
	return err
}

// ChooseListener returns the first of a node's addresses that a benchmark can use, because the others may require
// TLS or SASL, or belong to another network. If there is none, it returns the first, whose error the run reports.
func ChooseListener(ctx context.Context, advertised []string, clusterID string) []string {
	if len(advertised) <= 1 {
		return advertised
	}
	for _, address := range advertised {
		t := Target{Brokers: []string{address}, ClusterID: clusterID}
		if cl, err := t.open(ctx, kgo.RequestRetries(0)); err == nil {
			cl.Close()
			return t.Brokers
		}
	}
	return advertised[:1]
}

// explain adds a remedy to a server or network error.
func (t *Target) explain(err error) error {
	where := strings.Join(t.Brokers, ",")
	dns := (*net.DNSError)(nil)
	op := (*net.OpError)(nil)
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, ErrRefused):
		return err
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("topic %s does not exist on %s: correct --topic, or create it with `strandline bench produce --create`: %w", t.Topic, where, err)
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("%s denied access: use a listener that accepts unauthenticated plaintext clients: %w", where, err)
	case errors.Is(err, kerr.KafkaStorageError):
		return fmt.Errorf("%s cannot write: its disk is full or failing; see the server's log: %w", where, err)
	case errors.As(err, &dns):
		return fmt.Errorf("cannot resolve %s: check --brokers: %w", where, err)
	case errors.As(err, &op) && op.Op == "dial":
		return fmt.Errorf("cannot connect to %s: start the server, or check --brokers: %w", where, err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.As(err, &op) && op.Op == "read" && !op.Timeout():
		return fmt.Errorf("%s closed the connection: check that --brokers names a Kafka listener without TLS or SASL: %w", where, err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%s did not respond in time: %w", where, err)
	}
	return fmt.Errorf("%s: %w", where, err)
}

// topic checks or creates the topic and returns its partition count. write is set if the benchmark
// produces to it. done deletes the topic if o requests that.
func (t *Target) topic(ctx context.Context, cl *kgo.Client, o TopicOptions, write bool) (partitions int, done func(context.Context) error, err error) {
	admin := kadm.NewClient(cl)
	nothing := func(context.Context) error { return nil }
	listed, err := admin.ListTopics(ctx, t.Topic)
	if err != nil {
		return 0, nothing, t.explain(err)
	}
	detail := listed[t.Topic]
	remove := func(ctx context.Context) error {
		// This keeps the records out of the trash. Other servers may reject the setting.
		_, _ = admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "file.delete.delay.ms", Value: new("0")}}, t.Topic)
		_, err := admin.DeleteTopic(ctx, t.Topic)
		return t.explain(err)
	}
	switch {
	case errors.Is(detail.Err, kerr.UnknownTopicOrPartition) && o.Create:
		n, err := t.create(ctx, admin, o)
		if err != nil || !o.Cleanup {
			return n, nothing, err
		}
		return n, remove, nil
	case detail.Err != nil:
		return 0, nothing, t.explain(detail.Err)
	case write && !ownTopic(t.Topic) && !o.Yes:
		return 0, nothing, reject("topic %s exists and its name does not begin with %s: pass --yes to add benchmark records to it", t.Topic, TopicPrefix)
	case o.Cleanup && !ownTopic(t.Topic):
		return 0, nothing, reject("topic %s already exists: --cleanup deletes only topics that the benchmark created or whose name begins with %s", t.Topic, TopicPrefix)
	case o.Cleanup:
		return len(detail.Partitions), remove, nil
	}
	return len(detail.Partitions), nothing, nil
}

func (t *Target) create(ctx context.Context, admin *kadm.Client, o TopicOptions) (int, error) {
	configs := make(map[string]*string, len(o.Settings))
	for k, v := range o.Settings {
		configs[k] = &v
	}
	r, err := admin.CreateTopic(ctx, o.Partitions, o.Replicas, configs, t.Topic)
	if err == nil {
		err = r.Err
	}
	if err != nil {
		if r.ErrMessage != "" {
			err = fmt.Errorf("%w: %s", err, r.ErrMessage)
		}
		return 0, fmt.Errorf("create topic %s: %w", t.Topic, t.explain(err))
	}
	// A cluster responds before the topic has reached every node.
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(connectTime); ; {
		listed, err := admin.ListTopics(ctx, t.Topic)
		if err != nil {
			return 0, t.explain(err)
		}
		d := listed[t.Topic]
		if d.Err == nil && len(d.Partitions) == int(o.Partitions) && hasLeaders(d) {
			return len(d.Partitions), nil
		}
		if time.Now().After(deadline) {
			return 0, fmt.Errorf("topic %s was created but has no leaders after %s", t.Topic, connectTime)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// hasLeaders reports whether every partition has a leader.
func hasLeaders(d kadm.TopicDetail) bool {
	for _, p := range d.Partitions {
		if p.Err != nil || p.Leader < 0 {
			return false
		}
	}
	return true
}
