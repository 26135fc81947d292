// Package undo puts the records of a deletion, a purge or a trim into the trash, and restores them.
//
// A restore is an import that the cluster runs by itself. It first stores its plan as manifests, which keep the
// trash and the live segments that it will read. It then creates the topic, whose log ends are all the progress
// there is, so a single node or the controller resumes it after any failure. Deleting the new topic cancels it.
package undo

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/runner"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// The number of partitions that are worked on at once.
	uploadsAtOnce = 16
	copiesAtOnce  = 4
	cutsAtOnce    = 64

	// callTimeout limits the calls to other nodes that do no I/O.
	callTimeout = 2 * time.Second
)

// Options holds the dependencies of a Service.
type Options struct {
	Broker *broker.Broker
	Groups *groups.Coordinator
	Bin    *trash.Bin
	// Erasing, if set, returns an error while an erase request that covers a topic's trash has not ended. A restore
	// calls it once it is in the topic's document, so that one of the two always sees the other.
	Erasing func(context.Context, trash.Topic) error
	// Staged returns, by partition, the transactions that may still commit a group offset in a topic.
	Staged func(context.Context, control.Topic) (map[int32][]string, error)
	// WhileDrained, if set, is that of the transaction coordinator.
	WhileDrained func(_ context.Context, _ tiers.TopicID, limit time.Duration, read func(context.Context) error) error
	Log          hclog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	o      Options
	deps   trash.Options
	calls  calls
	runner *runner.Runner
	size   atomic.Pointer[measuredSize]

	finishing pause.Turn // see deleteRow
}

type calls struct {
	capture mesh.Method[captureCall, captured]
	pause   mesh.Method[pauseCall, struct{}]
	expire  mesh.Method[tiers.PartitionID, struct{}]
	copy    mesh.Method[copyCall, copied]
	commit  mesh.Method[commitCall, bool]
}

// New returns a Service, which the broker's removals use from now on. Restores advance and the trash expires
// only while some node calls Run.
func New(o Options) *Service {
	s, m := &Service{o: o, deps: o.Bin.Options()}, o.Broker.Mesh()
	s.runner = runner.New(o.Broker, o.Broker.Node().ID, "undo.wake")
	s.calls = calls{
		capture: mesh.Register(m, "undo.capture", s.captureLocal),
		pause:   mesh.Register(m, "undo.pause", s.pauseLocal),
		expire:  mesh.Register(m, "undo.end-grace", s.endGraceLocal),
		copy:    mesh.Register(m, "undo.copy", s.copyLocal),
		commit:  mesh.Register(m, "undo.commit", s.commitLocal),
	}
	o.Broker.RemoveWith(s.remove)
	return s
}

// each calls f for the numbers below n, and stops at the first error.
func each(ctx context.Context, n, atOnce int, f func(context.Context, int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i := range n {
		g.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return tiers.Unlabeled(tiers.TimedOut, err)
			}
			return f(ctx, i)
		})
	}
	return g.Wait()
}
