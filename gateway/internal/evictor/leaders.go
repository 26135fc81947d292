package evictor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/partition"
)

// uploadRequest asks a leader to roll and upload the segments that start below End. A leader with
// enough space would otherwise keep them for longer than a follower's disk allows.
type uploadRequest struct {
	Topic     tiers.TopicID     `json:"topic"`
	Partition int32             `json:"partition"`
	Epoch     tiers.LeaderEpoch `json:"epoch"`
	End       tiers.Offset      `json:"end"`
	Overdue   tiers.Offset      `json:"overdue,omitempty"` // see eviction.Step

	follower *partition.Owner
}

// blindReloadEvery is how often followers look for uploads if their leaders do not report them.
const blindReloadEvery = 5 * time.Second

// leaders sends upload requests from its own goroutine, so that an unreachable node delays no round.
type leaders struct {
	broker  *broker.Broker
	log     hclog.Logger
	upload  mesh.Method[uploadRequest, tiers.Offset] // returns the end of the leader's uploads
	pending chan []uploadRequest
	reloads reloads // belongs to run
}

// reloads decides when a waiting follower reads its remote segments again, which is how it learns of
// an upload. Doing so in every round would load the control database for as long as uploads lag.
type reloads struct {
	reported map[tiers.PartitionID]tiers.Offset // in the last responses
	blindAt  time.Time
}

// report is a leader's response to an upload request.
type report struct {
	partition       tiers.PartitionID
	known, uploaded tiers.Offset // the end of the uploads on the follower and on the leader
	err             error
}

// due returns which of the followers should reload.
func (r *reloads) due(reports []report, now time.Time) []bool {
	blind := now.Sub(r.blindAt) >= blindReloadEvery
	if blind {
		r.blindAt = now
	}
	due, reported := make([]bool, len(reports)), map[tiers.PartitionID]tiers.Offset{}
	for i, report := range reports {
		if report.err != nil {
			due[i] = blind
			continue
		}
		due[i] = report.uploaded > max(report.known, r.reported[report.partition])
		reported[report.partition] = report.uploaded
	}
	r.reported = reported
	return due
}

// newLeaders returns nil on a single node.
func newLeaders(b *broker.Broker, log hclog.Logger) *leaders {
	if b.Cluster() == nil {
		return nil
	}
	l := &leaders{broker: b, log: log, pending: make(chan []uploadRequest, 1)}
	l.upload = mesh.Register(b.Mesh(), "disk.upload", l.serve)
	return l
}

func (l *leaders) serve(ctx context.Context, r uploadRequest) (tiers.Offset, error) {
	o, err := l.broker.OwnerByID(r.Topic, r.Partition)
	if err != nil || o.Identity().Epoch != r.Epoch { // the follower repeats the request in the new epoch
		return 0, err
	}
	err = o.FreeSpace(ctx, eviction.Step{UploadEnd: r.End, Overdue: r.Overdue})
	return o.View().RemoteEnd, err
}

// request replaces the requests that have not been sent yet. Only one goroutine may call it.
func (l *leaders) request(requests []uploadRequest) {
	select {
	case <-l.pending:
	default:
	}
	l.pending <- requests
}

func (l *leaders) run(ctx context.Context) {
	for {
		select {
		case requests := <-l.pending:
			l.send(ctx, requests)
		case <-ctx.Done():
			return
		}
	}
}

func (l *leaders) send(ctx context.Context, requests []uploadRequest) {
	ends, errs := l.scatter(ctx, requests)
	if err := cmp.Or(errs...); err != nil {
		l.log.Debug("requesting uploads from leaders failed and will be retried", "err", err)
	}
	reports := make([]report, len(requests))
	for i, r := range requests {
		reports[i] = report{r.follower.Identity().ID, r.follower.View().RemoteEnd, ends[i], errs[i]}
	}
	for i, due := range l.reloads.due(reports, time.Now()) {
		if due {
			_ = requests[i].follower.FreeSpace(ctx, eviction.Step{Reload: true}) // fails only if it has closed
		}
	}
}

func (l *leaders) scatter(ctx context.Context, requests []uploadRequest) ([]tiers.Offset, []error) {
	if err := l.broker.Format().Check(format.UploadRequests); err != nil {
		return make([]tiers.Offset, len(requests)), slices.Repeat([]error{err}, len(requests))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return l.upload.Scatter(ctx, requests, func(r uploadRequest) tiers.NodeID { return r.follower.Identity().Leader })
}
