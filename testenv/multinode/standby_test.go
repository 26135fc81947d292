package multinode

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/tiers/pause"
)

// If a stopping node cancelled a commit that waits for the synchronous standby, PostgreSQL would make it visible. The
// other nodes would act on it, and halt once the promoted standby lacks it.
func TestClusterSurvivesAFailoverAfterAStopDuringACommit(t *testing.T) {
	t.Parallel()
	r := newRig(t, "STRANDLINE_DRAIN_TIMEOUT=1s")
	replication := faultproxy.NewLink(t, r.pg.Addr)
	standby := r.pg.StartStandby(t, replication.Addr)
	primary := r.connect(r.pg)
	result(primary.Exec(r.ctx(), "ALTER SYSTEM SET synchronous_standby_names = '*'"))(r)
	result(primary.Exec(r.ctx(), "SELECT pg_reload_conf()"))(r)
	r.eventually(func() error {
		return primary.QueryRow(t.Context(), "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'").Scan()
	})
	var starts errgroup.Group
	for id := int32(1); id <= 3; id++ {
		url := fmt.Sprint(pgsrv.URLAt(r.pg.Addr+","+standby.Addr, r.schema), "&application_name=", id)
		starts.Go(func() error { return r.tryStart(id, "STRANDLINE_CONTROL="+url) })
	}
	r.must(starts.Wait())
	r.create("object-first", spread(), "diskless.enable=true")
	l := r.startLoad("object-first")

	var stopped, session int32
	r.eventually(func() (err error) {
		l.awaitProgress()
		replication.Freeze(true)
		if stopped, session, err = r.awaitWaitingCommit(primary); err != nil {
			replication.Freeze(false)
		}
		return err
	})
	ctx := r.ctx()
	_ = r.nodes[stopped].Stop(ctx) // it reports the steps that it has given up
	r.must(ctx.Err())
	const waiting = "SELECT FROM pg_stat_activity WHERE pid = $1 AND wait_event = 'SyncRep'"
	if err := primary.QueryRow(r.ctx(), waiting, session).Scan(); err != nil {
		t.Errorf("the commit of node %d no longer waits for the standby: %v", stopped, err)
	}

	r.pg.Stop()
	replication.Reset()
	result(r.connect(standby).Exec(r.ctx(), "SELECT pg_promote()"))(r)
	l.awaitProgress()
	l.awaitProgress() // the first call may count records that were in flight
	l.finish()
	for id := int32(1); id <= 3; id++ {
		r.equal(fmt.Sprint("node ", id, " runs"), r.nodes[id].running(), id != stopped)
	}
}

func (r *rig) connect(server *pgsrv.Server) *pgx.Conn {
	conn := result(pgx.Connect(r.ctx(), server.URL(r.schema)))(r)
	r.t.Cleanup(func() { _ = conn.Close(r.t.Context()) })
	return conn
}

// awaitWaitingCommit returns the node and the session of an object-first commit that begins after the call, and then
// waits for the standby. It gives up soon, because an earlier write that waits can keep all commits back.
func (r *rig) awaitWaitingCommit(primary *pgx.Conn) (node, session int32, err error) {
	const query = `SELECT application_name::int, pid FROM pg_stat_activity JOIN pg_locks USING (pid)
		WHERE wait_event = 'SyncRep' AND xact_start > $1 AND relation = 'wal'::regclass AND mode = 'RowExclusiveLock'`
	var since time.Time
	r.must(primary.QueryRow(r.ctx(), "SELECT now()").Scan(&since))
	attempt, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
	defer cancel()
	for {
		err = primary.QueryRow(r.t.Context(), query, since).Scan(&node, &session)
		if !errors.Is(err, pgx.ErrNoRows) || !pause.For(attempt, 20*time.Millisecond) {
			return node, session, err
		}
	}
}
