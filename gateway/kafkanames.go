package gateway

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
)

// kafkaNames returns the node's settings for DescribeConfigs, under Kafka's names where they exist
// and otherwise as strandline.KEY. The values of secrets are omitted.
func (c *Config) kafkaNames() []broker.ConfigEntry {
	id, one := strconv.Itoa(int(c.NodeID)), "1"
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	factor := one
	if c.Control != "" {
		factor = number(cmp.Or(c.Topics.DefaultReplicationFactor, 3))
	}
	listeners, advertised, protocols := c.Kafka.kafkaListeners()
	out := []broker.ConfigEntry{
		{Name: "broker.id", Value: id, Type: broker.TypeInt},
		{Name: "node.id", Value: id, Type: broker.TypeInt},
		{Name: "broker.rack", Value: c.NodeRack, Type: broker.TypeString},
		{Name: "log.dirs", Value: c.DataDir, Type: broker.TypeString},
		{Name: "listeners", Value: listeners, Type: broker.TypeList},
		{Name: "advertised.listeners", Value: advertised, Type: broker.TypeList},
		{Name: "listener.security.protocol.map", Value: protocols, Type: broker.TypeString},
		{Name: "auto.create.topics.enable", Value: strconv.FormatBool(c.Topics.AutoCreate), Type: broker.TypeBoolean},
		{Name: "num.partitions", Value: number(c.Topics.DefaultPartitions), Type: broker.TypeInt},
		{Name: "default.replication.factor", Value: factor, Type: broker.TypeInt},
		{Name: "offsets.topic.replication.factor", Value: one, Type: broker.TypeInt},
		{Name: "delete.topic.enable", Value: "true", Type: broker.TypeBoolean},
		{Name: "remote.log.storage.system.enable", Value: strconv.FormatBool(c.Bucket != ""), Type: broker.TypeBoolean},
		{Name: "socket.request.max.bytes", Value: number(c.Kafka.MaxRequestBytes), Type: broker.TypeInt},
		{Name: "fetch.max.bytes", Value: number(c.Kafka.FetchMaxBytes), Type: broker.TypeInt},
		{Name: "max.incremental.fetch.session.cache.slots", Value: number(c.Kafka.FetchSessions), Type: broker.TypeInt},
		{Name: "max.connections", Value: number(c.Kafka.MaxConnections), Type: broker.TypeInt},
		{Name: "max.connections.per.ip", Value: number(c.Kafka.MaxConnectionsPerIP), Type: broker.TypeInt},
		{Name: "connections.max.idle.ms", Value: number(c.Kafka.IdleTimeout.Milliseconds()), Type: broker.TypeLong},
		{Name: "connections.max.reauth.ms", Value: number(c.Kafka.SessionLifetime.Milliseconds()), Type: broker.TypeLong},
		{Name: "log.retention.check.interval.ms", Value: number(c.RetentionCheck.Milliseconds()), Type: broker.TypeLong},
		{Name: "log.cleaner.enable", Value: "true", Type: broker.TypeBoolean},
		{Name: "log.cleaner.threads", Value: one, Type: broker.TypeInt},
		{Name: "log.cleaner.dedupe.buffer.size", Value: number(c.Cleaner.MapBytes), Type: broker.TypeLong},
		{Name: "log.cleaner.backoff.ms", Value: number(c.Cleaner.CheckInterval.Milliseconds()), Type: broker.TypeLong},
		{Name: "offset.metadata.max.bytes", Value: number(groups.MaxMetadata), Type: broker.TypeInt},
		{Name: "group.min.session.timeout.ms", Value: number(c.Groups.MinSession.Milliseconds()), Type: broker.TypeInt},
		{Name: "group.max.session.timeout.ms", Value: number(c.Groups.MaxSession.Milliseconds()), Type: broker.TypeInt},
		{Name: "group.initial.rebalance.delay.ms", Value: number(c.Groups.InitialDelay.Milliseconds()), Type: broker.TypeInt},
		{Name: "group.max.size", Value: number(int64(c.Groups.MaxSize)), Type: broker.TypeInt},
		{Name: "group.consumer.max.size", Value: number(int64(c.Groups.MaxSize)), Type: broker.TypeInt},
		{Name: "group.consumer.session.timeout.ms", Value: number(c.Groups.Session.Milliseconds()), Type: broker.TypeInt},
		{Name: "group.consumer.heartbeat.interval.ms", Value: number(c.Groups.Interval.Milliseconds()), Type: broker.TypeInt},
		{Name: "transaction.max.timeout.ms", Value: number(c.Transactions.withDefaults().MaxTimeout.Milliseconds()), Type: broker.TypeInt},
		{Name: "transactional.id.expiration.ms", Value: number(c.Transactions.withDefaults().IDExpiry.Milliseconds()), Type: broker.TypeLong},
		{Name: "offsets.retention.minutes", Value: number(int64(c.Groups.KeepOffsets.Minutes())), Type: broker.TypeInt},
		{Name: "offsets.retention.check.interval.ms", Value: number(c.Groups.CheckEvery.Milliseconds()), Type: broker.TypeLong},
	}
	for _, s := range slices.Concat(c.nodeSettings(), c.listenerSettings(), c.groupSettings(), c.transactionSettings()) {
		e := broker.ConfigEntry{Name: "strandline." + s.key, Value: s.shown(), Type: broker.TypeString, Doc: s.doc}
		if s.secret {
			e.Value, e.Sensitive = "", true
		}
		out = append(out, e)
	}
	for i := range out {
		e := &out[i]
		e.ReadOnly, e.Source = true, broker.SourceStatic
		e.Synonyms = []broker.ConfigSynonym{}
	}
	return out
}

// kafkaListeners formats the listeners in Kafka's notation.
func (k *KafkaConfig) kafkaListeners() (listens, advertised, protocols string) {
	var lists [3][]string
	for _, l := range k.Opened() {
		protocol := "PLAINTEXT"
		switch {
		case l.TLS.CertFile != "" && l.SASL != "":
			protocol = "SASL_SSL"
		case l.TLS.CertFile != "":
			protocol = "SSL"
		case l.SASL != "":
			protocol = "SASL_PLAINTEXT"
		}
		for i, s := range []string{l.Name + "://" + l.Listen, l.Name + "://" + cmp.Or(l.Advertised, l.Listen), l.Name + ":" + protocol} {
			lists[i] = append(lists[i], s)
		}
	}
	return strings.Join(lists[0], ","), strings.Join(lists[1], ","), strings.Join(lists[2], ",")
}
