package gateway

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

// openSuspensions decides which topics must not delete anything, before any partition opens.
func (n *Node) openSuspensions(ctx context.Context) error {
	documents, ok := n.store.(control.DocumentStore)
	if !ok {
		return nil
	}
	settings, err := topicconfig.NewReplicated(n.bucket != nil, true, n.c.Topics.Defaults)
	if err != nil {
		return err
	}
	topics, err := n.store.Topics(ctx)
	if err != nil {
		return err
	}
	o := suspension.Options{
		Node: tiers.NodeID(n.c.NodeID), Shared: n.member != nil, Format: n.format, Settings: settings, Log: n.d.Log,
		Documents: n.publishedDocuments(documents),
		Apply:     func(ctx context.Context) error { return n.broker.ApplySuspensions(ctx) },

		Uncompared: n.uncompared,
	}
	if n.bucket != nil {
		n.openTrash(documents, settings)
		o.OnNewDefaults = n.trash.BeforeDefaults
		o.Origin = suspension.Origin{
			Defaults: settings.DeletingDefaults(), Bucket: suspension.Location(n.bucket.String()),
			SnapshotMs: n.c.SnapshotInterval.Milliseconds(),
		}
	}
	n.suspensions, err = suspension.Open(ctx, o, topics)
	return err
}

// followSuspensions exports the suspensions and keeps them current.
func (n *Node) followSuspensions(ctx context.Context) error {
	n.d.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "strandline_deletion_suspended_topics",
		Help: "Topics whose retention and compaction are suspended after a rebuild, until an operator resumes them.",
	}, func() float64 { return float64(len(n.suspensions.Among(n.broker.Catalog().Topics()))) }))
	if n.suspensions != nil {
		n.startTask(ctx, "stop following the suspended deletions", n.suspensions.Run)
	}
	return nil
}
