package simulation

// Steps that intercept or imitate a follower's fetches, and that write a replica's log directly.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// tapFetches is an interceptor. It enables fetchAs, and the machines' muted and onFetched.
func tapFetches(m *machine, d *gateway.Deps) {
	d.PeerTrust = m.peerTrust()
	d.DialPeer = func(ctx context.Context, dialer kafka.Dialer, to control.NodeInfo) (replica.Leader, error) {
		leader, err := dialer.Connect(ctx, to)
		if err != nil {
			return nil, err
		}
		tapped := tappedLeader{leader.(replica.OverlappingLeader), m}
		if m.noOverlap || m.w.machines[to.ID-1].noOverlap {
			return struct{ replica.SessionLeader }{tapped}, nil
		}
		return tapped, nil
	}
}

func (m *machine) peerTrust() *kafka.Trust {
	id, _ := m.w.database.Load().Cluster(context.Background()) // fails only if the store is closed
	return &kafka.Trust{Cluster: id, Node: m.nodeID(), Secret: bytes.Repeat([]byte("secret"), 8)}
}

type tappedLeader struct {
	replica.OverlappingLeader
	follower *machine
}

func (l tappedLeader) FetchInSession(
	ctx context.Context, fs []replica.Fetch, first bool, wait time.Duration,
) ([]replica.Report, bool, error) {
	if err := l.awaitUnmuted(ctx); err != nil {
		return nil, false, err
	}
	reports, kept, err := l.OverlappingLeader.FetchInSession(ctx, fs, first, wait)
	if err := l.awaitUnmuted(ctx); err != nil {
		return nil, false, err
	}
	if hook := l.follower.onFetched.Load(); hook != nil && len(reports) > 0 {
		var answers []replica.Answer
		for _, r := range reports {
			answers = append(answers, r.Answer)
		}
		(*hook)(answers) // the follower gets them even if ctx ends meanwhile
	}
	return reports, kept, err
}

func (l tappedLeader) awaitUnmuted(ctx context.Context) error {
	for l.follower.muted.Load() {
		if !sleep(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// fetchAs sends the leader of p a fetch in the name of a follower whose log ends at next, after a
// record of the given epoch.
func (w *world) fetchAs(
	follower *machine, p *partition, next tiers.Offset, epoch tiers.LeaderEpoch, wait time.Duration,
) replica.Answer {
	at := owner.Position{Epoch: w.awaitLeader(p).Identity().Epoch, Next: next, FetchedEpoch: epoch, HighWatermark: next}
	m := w.leaderOf(p)
	dialer := kafka.Dialer{Trust: follower.peerTrust(), Epoch: w.sessionOf(follower).Epoch, Dial: w.clients.Dial}
	leader, err := dialer.Connect(w.ctx, control.NodeInfo{ID: m.nodeID(), Peer: m.config().Cluster.Listen})
	w.must(err)
	defer leader.Close()
	answers, err := leader.Fetch(w.ctx, []replica.Fetch{{Partition: p.id(), At: at, MaxBytes: 1 << 20}}, wait)
	w.must(err)
	return answers[0]
}

// replicaLog is the log of a replica.
type replicaLog struct {
	lineage tiers.Lineage
	end     tiers.Offset
}

func (l replicaLog) start() tiers.Offset {
	if len(l.lineage) == 0 {
		return l.end
	}
	return l.lineage[0].Start
}

// values returns the records that layLog writes. Two logs match exactly where their epochs do.
func (l replicaLog) values() (values []string) {
	for o := l.start(); o < l.end; o++ {
		values = append(values, fmt.Sprintf("%d of epoch %d", o, l.lineage.EpochFor(o)))
	}
	return values
}

// layLog replaces the replica on a node that is down.
func (w *world) layLog(m *machine, p *partition, l replicaLog) {
	files, dataDir, quiet := m.currentDisk(), m.config().DataDir, m.logger(io.Discard)
	dir := broker.PartitionDir(dataDir, p.id())
	w.must(files.RemoveAll(dir))
	disk, err := local.OpenDisk(files, dataDir, quiet)
	w.must(err)
	log, _, err := local.Open(local.Options{
		FS: files, Dir: dir, Disk: disk, Now: time.Now, Log: quiet, Config: local.Config{SegmentBytes: 1 << 20},
		ID: p.id(), Name: tiers.TopicPartition{Topic: p.topic.name, Partition: p.index}, Gen: p.row().Gen,
		Empty: local.Start{LogStart: l.start(), At: l.start()},
	})
	w.must(err)
	for i, value := range l.values() {
		encoded, offset := batchOf(value), l.start()+tiers.Offset(i)
		batch.Stamp(encoded, offset, l.lineage.EpochFor(offset))
		header, err := batch.Parse(encoded)
		w.must(err)
		w.must(log.Append(encoded, []batch.Header{header}))
	}
	w.must(errors.Join(log.Close(), disk.Close()))
}

// awaitLog waits until m's replica has the given lineage and offsets, such as "{0:0} [0,3)".
func (w *world) awaitLog(m *machine, p *partition, want string) {
	w.awaitEqual("the log of "+m.name, func() any {
		o, err := m.broker().Owner(p.topic.name, p.index)
		if err != nil {
			return err
		}
		v := o.View()
		if v.Err != nil {
			return v.Err
		}
		return fmt.Sprintf("%s [%d,%d)", v.Lineage.TruncateEnd(v.LogEnd), v.LogStart, v.LogEnd)
	}, want)
}
