package diskcache

import (
	"context"
	"errors"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/internal/eviction"
	"github.com/strandline-io/strandline/tiers"
)

// uploadRequest asks a leader to roll and upload the segments that start below End. A leader with
// enough space would otherwise keep them for longer than a follower's disk allows.
type uploadRequest struct {
	Topic     tiers.TopicID     `json:"topic"`
	Partition int32             `json:"partition"`
	Epoch     tiers.LeaderEpoch `json:"epoch"`
	End       tiers.Offset      `json:"end"`

	leader tiers.NodeID
}

// leaders sends upload requests from its own goroutine, so that an unreachable node delays no round.
type leaders struct {
	broker  *broker.Broker
	log     hclog.Logger
	upload  mesh.Method[uploadRequest, struct{}]
	pending chan []uploadRequest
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

func (l *leaders) serve(ctx context.Context, r uploadRequest) (none struct{}, _ error) {
	o, err := l.broker.OwnerByID(r.Topic, r.Partition)
	if err != nil || o.Identity().Epoch != r.Epoch { // the follower repeats the request in the new epoch
		return none, err
	}
	return none, o.FreeSpace(ctx, eviction.Step{UploadEnd: r.End})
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
	if l.broker.Format().Check(format.UploadRequests) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, errs := l.upload.Scatter(ctx, requests, func(r uploadRequest) tiers.NodeID { return r.leader })
	if err := errors.Join(errs...); err != nil {
		l.log.Debug("requesting uploads from leaders failed and will be retried", "err", err)
	}
}
