package gateway

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/switching"
)

// openSwitching starts the service that begins switches to object-first storage.
func (n *Node) openSwitching(ctx context.Context) error {
	documents, _ := n.store.(control.DocumentStore)
	n.switching = switching.New(switching.Options{
		Broker: n.broker, Transactions: n.transactions, Drain: n.c.Transactions.withDefaults().SwitchDrain,
		Documents: control.DocumentWriter{Store: documents, Session: n.session}, Log: n.d.Log.Named("switch"),
	})
	n.startDuty(ctx, "stop the waiting switches", n.switching.Run)
	return nil
}
