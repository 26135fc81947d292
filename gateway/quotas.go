package gateway

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/quota"
)

// openQuotas loads the client quotas. In a cluster, it also follows the changes of other nodes.
func (n *Node) openQuotas(ctx context.Context) (err error) {
	documents, ok := n.store.(control.DocumentStore)
	if !ok {
		return nil
	}
	n.quotas, err = quota.Open(ctx, quota.Options{
		Documents: n.publishedDocuments(documents),
		Format:    n.broker.Format(), Log: n.d.Log.Named("quota"), Registerer: n.d.Registry,
	})
	if err == nil && n.member != nil {
		n.startTask(ctx, "stop refreshing the quotas", n.quotas.Run)
	}
	return err
}
