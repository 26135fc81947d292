package postgres

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
)

// incarnationSQL selects control.ClusterRecord.Incarnation without reading a table. A restart or a
// failover changes the server's start time, and a logical restore changes the cluster table's OID.
const incarnationSQL = "extract(epoch FROM pg_postmaster_start_time())::text || '/' || " +
	"to_regclass('cluster')::oid::text"

// incarnation is the database incarnation on which transactions may run.
type incarnation struct {
	id   string          // empty admits any
	life context.Context //nolint:containedctx // cancels the attempts that still wait for this incarnation
	end  context.CancelFunc
}

var errUntrusted = errors.New("the database server restarted, and the nodes are verifying that it lost no commits")

func errLostWrites() error {
	return tiers.E(tiers.CorruptMessage, "", "", "the control database has lost transactions that it had acknowledged as committed")
}

// Trust makes all operations except ReadCluster and SwapCluster wait while the database is in an
// incarnation other than id. A new Store trusts any incarnation. Calls must not overlap.
func (s *Store) Trust(id string) {
	old := s.trusted.Load()
	if old != nil && old.id == id {
		return
	}
	next := &incarnation{id: id}
	next.life, next.end = context.WithCancel(s.life)
	if s.trusted.Store(next); old != nil {
		old.end()
		if old.id != "" {
			s.pool.Reset() // the idle connections lead to the previous server
		}
	}
}

type inspectKey struct{}

// Inspect returns a context whose operations run on incarnation id, although it is not trusted.
func (*Store) Inspect(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, inspectKey{}, id)
}

// LostWrites reports whether incarnation id lacks a write that this Store has acknowledged.
func (s *Store) LostWrites(ctx context.Context, id string) (lost bool, err error) {
	for i := range s.writers {
		w := &s.writers[i]
		acknowledged, stored := w.acknowledged.Load(), int64(0)
		err := s.use(ctx, s.leases, func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, "SELECT "+writerSeqSQL+" WHERE "+incarnationSQL+" = $2", []byte(w.id), id).Scan(&stored)
		})
		if err != nil {
			return false, s.leaseError("verify commits", err)
		}
		lost = lost || stored < acknowledged
	}
	return lost, nil
}

const writerSeqSQL = "coalesce((SELECT seq FROM writers WHERE id = $1), 0)"

// admit checks the database's incarnation, and returns the number of a writer's last write.
func (t *tx) admit(writer string) (seq int64, err error) {
	inspected, _ := t.ctx.Value(inspectKey{}).(string)
	want, got := cmp.Or(inspected, t.s.trusted.Load().id), ""
	err = t.Query("SELECT "+incarnationSQL+", "+writerSeqSQL, []any{writer}, func(r sqlstore.Row) error {
		got, seq = r.Text(0), r.Int(1)
		return nil
	})
	switch {
	case err != nil || want == "" || got == want:
		return seq, err
	case inspected != "": // that incarnation never returns, so a repetition would never end
		return seq, tiers.E(tiers.TimedOut, "", "", "the database server restarted again during its verification")
	}
	return seq, errUntrusted
}
