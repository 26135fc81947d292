package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
)

// indexReloader runs the reloads that the catalog asks for.
type indexReloader struct{ noActivity }

func (*indexReloader) jobBudget() int { return 1 }

func (*indexReloader) nextDeadline(s *state) time.Time {
	return s.retryDeadline(s.catalog.LoadRetryAt())
}

func (*indexReloader) plan(s *state) {
	if load, due := s.catalog.StartLoad(s.plannedAt); due {
		s.todo = append(s.todo, reloadJob{load, s.tokens(), s.id.Name})
	}
}

// reloadJob reads the remote segment rows from the control database.
type reloadJob struct {
	catalog.Load
	tokens tokens
	name   tiers.TopicPartition
}

func (j reloadJob) point() Point { return pointAt("index.reload", j.name, tiers.NoOffset) }

func (j reloadJob) run(ctx context.Context, _ tools) outcome { return reloadDone{j.Run(ctx), j.tokens} }

type reloadDone struct {
	catalog.Loaded
	tokens tokens
}

// on replaces the index. A result with stale tokens is discarded and requested again, so that
// coverage is never derived from the rows and the log of different moments (F4).
func (r reloadDone) on(s *state) {
	if s.offline() != nil {
		return
	}
	if s.catalog.FinishLoad(r.Loaded, r.tokens == s.tokens()); r.Err != nil || s.catalog.Settled() {
		for _, a := range s.registered {
			a.reloaded(s, r.Err)
		}
	}
}

// index returns the current index of the remote segments.
func (s *state) index() *remoteindex.Index { return s.catalog.Index() }
