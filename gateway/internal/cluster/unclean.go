package cluster

// An unclean election gives a partition without a leader to a replica that may lack records. The other
// replicas then truncate their logs to match it, so every such election first asks the running replicas,
// and takes the best log (N12). Nothing is written without a leader, so their answers hold until the leader
// epoch changes.

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/plan"
)

// AnswerWait is how long an operator's request waits for the answers of the replicas.
const AnswerWait = 5 * time.Second

const opElect = "elect leader"

// SwitchForbidsUnclean reports whether only an in-sync replica may lead p, because of a switch to object-first storage.
// After a rebuild, it is unknown which replicas are in sync.
func SwitchForbidsUnclean(p control.Partition) bool {
	return p.Seal.Switching() && !p.Placement.Rebuilt
}

// mayElectUnclean returns why p needs or allows no unclean election.
func (s *State) mayElectUnclean(p control.Partition) error {
	running := func(id tiers.NodeID) bool { return s.status(id) != Offline }
	_, online := s.successor(p.Replicas)
	switch silent := only(electable(p), s.silent); {
	case len(silent) > 0:
		return tiers.E(tiers.Conflict, "", "", "node %d may have all records, and is not marked as offline yet: "+
			"repeat the election after cluster.lease", silent[0])
	case !p.Placement.Leaderless() && slices.ContainsFunc(p.InSync, running):
		return tiers.E(tiers.Conflict, "", "", "an in-sync replica is online, so no unclean election is needed")
	case SwitchForbidsUnclean(p):
		return tiers.E(tiers.InvalidRequest, "", "", "unclean elections are not allowed during a switch to "+
			"object-first storage: see `strandline topic switch TOPIC --status`")
	case !online:
		return tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, "", "", "none of the replicas %v is online: "+
			"start one, with an empty directory if its disk is lost, or add one with "+
			"`strandline cluster remove %d --reassign`, and repeat this command", p.Replicas, p.Leader))
	}
	return nil
}

// ballot is what the replicas of a partition have answered in one leader epoch.
type ballot struct {
	id    tiers.PartitionID
	epoch tiers.LeaderEpoch
	ends  LogEnds
	// overdue means that an automatic election has waited long enough, and goes without the other answers.
	overdue bool
}

// elect is the Rule of every unclean election.
func (b ballot) elect(s *State, p control.Partition) (control.Partition, error) {
	if err := s.mayElectUnclean(p); err != nil {
		return p, err
	}
	if p.Epoch != b.epoch {
		return p, tiers.E(tiers.TimedOut, "", "", "the replicas changed during the election: repeat it")
	}
	candidates := append(without(p.Replicas, p.Leader), p.Leader) // the order decides among equal logs
	if p.Placement.Rebuilt {
		candidates = byLastKnownRole(p)
	}
	if b.overdue {
		candidates = only(candidates, func(id tiers.NodeID) bool { return s.online(id) && !s.silent(id) })
	} else if err := b.ends.Require(s.Running(b.id, p)); err != nil {
		return p, err
	}
	best := only(p.Placement.Eligible, b.ends.opened) // these have every committed record
	if best = only(best, in(candidates)); len(best) == 0 {
		best = b.ends.best(p, candidates)
	}
	if len(best) == 0 { // a replica that is still opening may succeed, unlike those that have failed
		best = without(candidates, slices.Collect(maps.Keys(b.ends))...)
		if _, ok := s.successor(best); !ok {
			best = candidates
		}
	}
	id, ok := s.successor(best)
	if !ok {
		return p, tiers.E(tiers.TimedOut, "", "", "node %d has the most recent records, but cannot lead because "+
			"it is stopping or has lost its lease: repeat the election once it is back or offline", best[0])
	}
	if p.Placement.Rebuilt {
		p = s.keepAnswering(p, b.ends)
		p.Epoch = b.ends.leastEpoch(p)
	}
	p.Leader, p.InSync = id, nodeIDs{id}
	p.Placement.DiskLost, p.Placement.Rebuilt, p.Placement.Eligible = false, false, nil
	return p, nil
}

// rowsOf returns the newest rows of those partitions that exist.
func (m *Member) rowsOf(ids []tiers.PartitionID) map[tiers.PartitionID]control.Partition {
	rows, topics := map[tiers.PartitionID]control.Partition{}, m.View().latest.topics
	for _, id := range ids {
		if partitions := topics[id.Topic].Partitions; int(id.Index) < len(partitions) {
			rows[id] = replicated(partitions[id.Index])
		}
	}
	return rows
}

// rowOf is rowsOf for one partition. It returns a zero row if that does not exist.
func (m *Member) rowOf(id tiers.PartitionID) control.Partition {
	return m.rowsOf([]tiers.PartitionID{id})[id]
}

// poll asks the running replicas of the partitions that allow an unclean election, and returns a ballot
// for every row.
func (m *Member) poll(
	ctx context.Context, rows map[tiers.PartitionID]control.Partition, wait time.Duration,
) map[tiers.PartitionID]ballot {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var replicas []Replica
	s := m.State()
	for id, p := range rows {
		if s.mayElectUnclean(p) == nil {
			replicas = append(replicas, s.Running(id, p)...)
		}
	}
	ends, ballots := m.ask(ctx, replicas), map[tiers.PartitionID]ballot{}
	for id, p := range rows {
		ballots[id] = ballot{id: id, epoch: p.Epoch, ends: ends[id]}
	}
	return ballots
}

// ElectUnclean holds the unclean elections that an operator has requested, and returns the errors of the
// partitions that it left as they were. An election fails unless every running replica answers.
func (m *Member) ElectUnclean(ctx context.Context, ids ...tiers.PartitionID) map[tiers.PartitionID]error {
	wait := atMostHalf(ctx, AnswerWait) // one missing answer must leave time for the other partitions
	rows := m.rowsOf(ids)
	ballots, rules := m.poll(ctx, rows, wait), map[tiers.PartitionID]Rule{}
	for _, id := range ids {
		rules[id] = ballots[id].elect
	}
	refuse := func(errs map[tiers.PartitionID]error) {
		for id, err := range errs {
			rules[id] = func(_ *State, p control.Partition) (control.Partition, error) { return p, err }
		}
	}
	refuse(m.prepareRebuilt(ctx, rows, ballots))
	if ctx.Err() == nil && len(m.State().PossibleHolders()) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = outlastCaller(ctx)
		defer cancel()
	}
	refuse(m.giveUpHolders(ctx, rows, rules))
	return m.Apply(ctx, opElect, rules)
}

// atMostHalf limits a wait to half of the time that ctx has left.
func atMostHalf(ctx context.Context, wait time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(wait, time.Until(deadline)/2)
	}
	return wait
}

// prepareRebuilt calls the ContinueFunc for the elections that can be held, and returns the errors of the rebuilt
// object-first partitions whose elections must not be.
func (m *Member) prepareRebuilt(
	ctx context.Context, rows map[tiers.PartitionID]control.Partition, ballots map[tiers.PartitionID]ballot,
) map[tiers.PartitionID]error {
	errs, ends := map[tiers.PartitionID]error{}, map[tiers.PartitionID]LogEnds{}
	ready := map[tiers.PartitionID]control.Partition{}
	for id, p := range rows {
		if !p.Placement.Rebuilt || !p.Seal.Sealed() || m.resume == nil {
			continue
		}
		if _, err := ballots[id].elect(m.State(), p); err != nil {
			errs[id] = err
		} else {
			ready[id], ends[id] = p, ballots[id].ends
		}
	}
	if len(ready) == 0 {
		return errs
	}
	if err := m.resume(ctx, ready, ends); err != nil {
		for id := range ready {
			errs[id] = err
		}
	}
	return errs
}

// Forecast is the result that an unclean election would have.
type Forecast struct {
	Err    error // why it would fail; the other fields are then zero
	Leader tiers.NodeID
	End    tiers.Offset // of the leader's log, or NoOffset if it cannot be opened
	// BucketEnd is where the bucket's log ends, if the leader would continue with that instead of its own, or else 0.
	BucketEnd tiers.Offset
	// Discarded counts, for each of the other replicas that has some, the offsets that it would truncate.
	Discarded map[tiers.NodeID]int64
	// Unknown lists the replicas that may have more records, because they are offline or cannot be opened.
	Unknown nodeIDs
	// Older lists the replicas whose release reports no lineage, so that Discarded may be too low.
	Older nodeIDs
}

// ForecastUnclean is the dry run of ElectUnclean. It omits partitions that do not exist.
func (m *Member) ForecastUnclean(ctx context.Context, ids ...tiers.PartitionID) map[tiers.PartitionID]Forecast {
	rows, out := m.rowsOf(ids), map[tiers.PartitionID]Forecast{}
	for id, b := range m.poll(ctx, rows, AnswerWait) {
		f := b.forecast(m.State(), rows[id])
		if f.Err == nil && f.End != tiers.NoOffset && !rows[id].Seal.Sealed() {
			if f.BucketEnd, f.Err = m.bucketEnd(ctx, id, rows[id], b.ends[f.Leader]); f.Err != nil {
				f = Forecast{Err: f.Err}
			}
		}
		out[id] = f
	}
	return out
}

// bucketEnd returns Forecast.BucketEnd for a classic log, as far as the rows show it.
func (m *Member) bucketEnd(
	ctx context.Context, id tiers.PartitionID, p control.Partition, leader LogEnd,
) (tiers.Offset, error) {
	segments, err := m.o.Store.Segments(ctx, id, p.Gen)
	standing, tail := plan.Uploads{Rows: slices.Values(segments), LogStart: p.LogStart}.Compare(
		plan.LocalLog{Start: p.LogStart, End: leader.Offset, Lineage: leader.Lineage, Epoch: leader.Epoch})
	if err != nil || standing == plan.Current {
		return 0, err
	}
	return tail.End, nil
}

func (b ballot) forecast(s *State, p control.Partition) Forecast {
	next, err := b.elect(s, p)
	if err != nil {
		return Forecast{Err: err}
	}
	f := Forecast{Leader: next.Leader, End: tiers.NoOffset, Discarded: map[tiers.NodeID]int64{}}
	for _, id := range p.Replicas {
		if !b.ends.opened(id) {
			f.Unknown = append(f.Unknown, id)
			continue
		}
		e := b.ends[id]
		if e.State == "" {
			f.Older = append(f.Older, id)
		}
		if id == f.Leader {
			f.End = max(e.Offset, e.OnDisk) // a disk can go beyond an older WAL
		} else if n := e.Offset - e.divergesAt(b.ends[f.Leader]); n > 0 {
			f.Discarded[id] = int64(n)
		}
	}
	if p.Placement.Rebuilt {
		f.Unknown = union(f.Unknown, s.PossibleHolders())
	}
	return f
}

// ElectAutomatically holds the elections of unclean.leader.election.enable until ctx ends. The controller
// runs it beside its other elections, which must not wait for any replica.
func (m *Member) ElectAutomatically(ctx context.Context) {
	round := min(time.Second, m.o.Lease/4)
	interval := min(pollInterval, round)
	since := map[tiers.PartitionID]time.Time{} // when each election became due
	pause.Every(ctx, interval, func(ctx context.Context) {
		due, began := m.dueUnclean(), time.Now()
		maps.DeleteFunc(since, func(id tiers.PartitionID, _ time.Time) bool { _, ok := due[id]; return !ok })
		if len(due) == 0 {
			return
		}
		ballots, rules := m.poll(ctx, due, round), map[tiers.PartitionID]Rule{}
		for id, p := range m.dueUnclean() { // the setting may have changed meanwhile
			b, asked := ballots[id]
			if _, ok := since[id]; !ok {
				since[id] = began
			}
			// The election became due up to an interval before it was noticed, and another round would follow one.
			b.overdue = time.Since(since[id])+round+2*interval >= m.o.Lease
			if _, err := b.elect(m.State(), p); asked && err == nil {
				rules[id] = b.elect
			}
		}
		if len(rules) > 0 {
			m.Apply(ctx, opElect, rules) // it logs the elections, and the next round repeats those that failed
		}
	})
}

// dueUnclean returns the partitions whose topics ask for an unclean election now.
func (m *Member) dueUnclean() map[tiers.PartitionID]control.Partition {
	s, due := m.State(), map[tiers.PartitionID]control.Partition{}
	for id, t := range m.View().latest.topics {
		rules := m.policyOf(s, t)
		for i := 0; rules.unclean && i < len(t.Partitions); i++ {
			if p := t.Partitions[i]; s.needsUnclean(p, rules) {
				due[tiers.PartitionID{Topic: id, Index: p.Index}] = replicated(p)
			}
		}
	}
	return due
}

// needsUnclean reports whether only an unclean election can give p a leader. A rebuilt partition waits
// for all of its replicas instead.
func (s *State) needsUnclean(p control.Partition, rules policy) bool {
	return !s.HasLeader(p) && !p.Placement.Rebuilt && !inBucket(p) && s.reconcile(p, rules).Epoch == p.Epoch &&
		s.mayElectUnclean(replicated(p)) == nil
}
