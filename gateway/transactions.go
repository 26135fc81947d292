package gateway

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
)

// TransactionsConfig holds the limits of Kafka transactions. Zero values select the defaults.
type TransactionsConfig struct {
	MaxTimeout  time.Duration
	IDExpiry    time.Duration
	SwitchDrain time.Duration
}

func (t TransactionsConfig) withDefaults() TransactionsConfig {
	d := DefaultConfig().Transactions
	return TransactionsConfig{
		MaxTimeout:  cmp.Or(t.MaxTimeout, d.MaxTimeout),
		IDExpiry:    cmp.Or(t.IDExpiry, d.IDExpiry),
		SwitchDrain: cmp.Or(t.SwitchDrain, d.SwitchDrain),
	}
}

func (c *Config) transactionSettings() []setting {
	const day = 24 * time.Hour
	t := &c.Transactions
	return []setting{
		duration("transactions.max_timeout", &t.MaxTimeout, time.Millisecond, 24*day,
			"Maximum transaction timeout that a producer may request, Kafka's transaction.max.timeout.ms."),
		duration("transactions.id_expiry", &t.IDExpiry, time.Second, 3650*day,
			"How long an unused transactional ID is kept, Kafka's transactional.id.expiration.ms."),
		duration("transactions.switch_drain", &t.SwitchDrain, time.Millisecond, time.Hour,
			"How long a switch to object-first waits for the topic's open transactions, while it keeps new ones out."),
	}
}

// openTransactions starts the transaction coordinator, if the control database supports one.
func (n *Node) openTransactions(ctx context.Context) error {
	store, ok := n.store.(transactions.Store)
	if !ok {
		return nil
	}
	t := n.c.Transactions.withDefaults()
	documents, _ := n.store.(control.DocumentStore)
	n.transactions = transactions.Open(ctx, transactions.Options{
		Cluster: n.member, Documents: control.DocumentWriter{Store: documents, Session: n.session},
		Broker: n.broker, Groups: n.groups, Store: store, Session: n.session, FS: n.d.FS, DataDir: n.c.DataDir,
		Log: n.d.Log.Named("transactions"), Registerer: n.d.Registry,
		MaxTimeout: t.MaxTimeout, IDExpiry: t.IDExpiry, SwitchDrain: t.SwitchDrain,
		Rebuilt: n.rebuilt(), RebuiltAt: n.databaseSince(),
	})
	n.onStop("stop the transaction coordinator", n.transactions.Close)
	return n.transactions.Enroll(ctx)
}

// rebuilt reports whether the control database was filled from the bucket or from an export. The export
// of release 0.3.0 has no transactional IDs either.
func (n *Node) rebuilt() bool {
	if n.member != nil {
		return n.member.State().Claim.Replaces != ""
	}
	return n.claim != nil && n.claim.Rebuilt()
}

// databaseSince returns when the control database was first used.
func (n *Node) databaseSince() time.Time {
	if n.member != nil {
		return n.member.State().Claim.Since
	}
	return n.rows.Add(-time.Second) // it was rounded up
}
