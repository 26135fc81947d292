package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
)

// A database that has lost commits would assign offsets and epochs again, and would mistake
// uploaded segments for orphans. Every new incarnation of the database is therefore verified before
// it is used. Each running node confirms that its own writes are present. If a node cannot, the
// database is compared with the bucket. Any loss halts the cluster until it is rebuilt. The bucket
// cannot show every loss, so the leader epochs then skip ahead too; see skipepochs.go.

// restartable is implemented by a Store that has incarnations.
type restartable interface {
	Trust(incarnation string)
	Inspect(ctx context.Context, incarnation string) context.Context
	LostWrites(ctx context.Context, incarnation string) (bool, error)
}

func haltedError(evidence string) error {
	return advice.Recover(tiers.E(tiers.StaleFence, "verify control database", "",
		"the database has lost committed transactions, as happens after an asynchronous failover or a restore (%s); "+
			"stop all nodes and run `strandline recover`", evidence))
}

// verifier holds the state of the verification task.
type verifier struct {
	*Member
	store     restartable
	confirmed string    // the incarnation that has this process's writes
	since     time.Time // when it was first seen
}

// step advances the verification of the incarnation in which the record was last read.
func (v *verifier) step(ctx context.Context) error {
	s := v.State()
	id := s.record.Incarnation
	if v.confirmed != id {
		if err := v.confirm(ctx, id); err != nil {
			return err
		}
		s = v.State()
	}
	if s.Verified == id {
		v.store.Trust(id)
		return nil
	}
	witnessed := len(s.Nodes) > 0
	for _, n := range s.Nodes {
		// The lost commits may include renewals, so only the local clock proves that a lease has ended.
		if witnessed = witnessed && n.Confirmed == id; n.Confirmed != id && time.Since(v.since) < n.Lease {
			return nil
		}
	}
	var evidence string
	var err error
	if !witnessed {
		if evidence, err = v.compareWithBucket(v.store.Inspect(ctx, id)); err != nil {
			return err
		}
		if skipper, ok := v.store.(control.EpochSkipper); ok && evidence == "" && s.maySkip() {
			return v.acceptUnwitnessed(ctx, skipper, id)
		}
	}
	_, err = v.update(ctx, func(s *State) error {
		if s.record.Incarnation == id && s.Verified != id { // otherwise writes resumed during the comparison
			if s.Halted = evidence; evidence == "" {
				s.Verified = id
			}
		}
		return nil
	})
	return err
}

// confirm records whether incarnation id has every write of this process, and every change that it has seen.
func (v *verifier) confirm(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, v.o.Lease)
	defer cancel()
	lost, err := v.store.LostWrites(ctx, id)
	if err != nil {
		return err
	}
	served := v.View()
	_, err = v.update(ctx, func(s *State) error {
		// The revisions of lost changes are assigned again, and a node that has served those would miss the new ones.
		lost = lost || served != nil && served.latest.rev > s.record.Rev
		if n := v.self(s); lost && s.record.Incarnation == id {
			s.Halted = fmt.Sprintf("commits of node %d are missing", v.o.Node)
		} else if n != nil && !lost {
			n.Confirmed = id
		}
		return nil
	})
	if err == nil && lost {
		return v.fail(haltedError("commits of this node are missing"))
	}
	if err == nil {
		v.confirmed, v.since = id, time.Now()
	}
	return err
}

// compareWithBucket returns what the bucket has and the database lacks, or "".
func (v *verifier) compareWithBucket(ctx context.Context) (string, error) {
	age, err := stale.Compare(ctx, v.o.Bucket, v.o.Store, compare.Scope{Unregistered: true, Commits: true})
	if err != nil || len(age.Second) == 0 {
		return "", err
	}
	return "compared with the bucket, " + age.Second[0], nil
}
