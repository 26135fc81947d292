package simulation

// Recovery from an episode, and the operator who does what the manual asks for, and no more.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// mayLoseDiskOnly permits the loss of a partition's records that are not in the bucket.
func (w *world) mayLoseDiskOnly(p *partition, why string) { w.permitLoss(p, noEnd, why) }

// mayLoseInElection permits what an unclean election loses. If the new leader has other records
// at the same offsets, they replace even those in the bucket.
func (w *world) mayLoseInElection(p *partition, why string) {
	diverging := int64(noEnd)
	p.locked(func() {
		if len(p.writers) > 1 {
			diverging = p.agreed
		}
	})
	w.permitLoss(p, diverging, why)
}

// permitLoss permits the loss of the classic records that are not uploaded, or not below limit.
func (w *world) permitLoss(p *partition, limit int64, why string) {
	t, row := w.row(p)
	if inBucket(row) {
		return
	}
	from, end := p.view().start, int64(noEnd) // the row's log start may not be in the bucket yet
	if row.Seal.Sealed() {
		end = int64(row.Seal.Offset)
	}
	id := tiers.PartitionID{Topic: t.ID, Index: p.index}
	segments, _ := w.database.Load().Segments(context.Background(), id, row.Gen) // fails only if the store is closed
	if w.single() {
		segments = slices.DeleteFunc(slices.Clone(w.own.read(w.machines[0], false).Segments),
			func(s tiers.RemoteSegment) bool { return s.Partition != id || s.Gen != row.Gen })
	}
	p.locked(func() {
		for _, s := range segments {
			if s.State == tiers.CopyFinished && !p.discarded[s.ID] {
				from, p.discarded[s.ID] = max(from, min(int64(s.End), limit)), int64(s.End) > limit
			}
		}
	})
	p.mayLose(from, end, why)
}

// anticipateLosses permits the losses that an episode can cause without an operator's consent.
func (w *world) anticipateLosses(e episode) {
	for _, p := range w.allPartitions() {
		switch {
		case !p.topic.flushed() && e.has(dropsCache) && (!e.single() || e.has(clusterWide)):
			w.mayLoseDiskOnly(p, "the last replicas with unflushed records may lose power")
		case !e.single() && e.has(dropsDatabase) && e.has(dropsDisk):
			w.mayLoseDiskOnly(p, "the last in-sync replica may be lost along with the database")
		case !p.topic.replicated() && e.has(dropsDatabase) && e.has(movesReplicas):
			w.mayLoseDiskOnly(p, "the rebuild may undo a reassignment")
		}
	}
}

// rebuild restores the database from the bucket while all nodes are stopped.
func (w *world) rebuild(inPlace bool) {
	if !inPlace {
		for _, p := range w.allPartitions() {
			w.mayLoseDiskOnly(p, "all disks are lost")
		}
	}
	m := newMachine(w, 0)
	process := m.newProcess()
	defer process.kill()
	w.eventually("a rebuild", func() error {
		empty := model.New(model.Options{})
		report, err := gateway.Rebuild(w.ctx, m.config(), gateway.RebuildDeps{
			InPlace: inPlace, FS: mem.New(), Log: m.logger(process),
			Store: empty.Through(process.transact), Bucket: bucketClient{w.bucket, process},
		})
		if err != nil {
			w.note("the rebuild failed: %v", err)
			return err
		}
		var text strings.Builder
		report.WriteTo(&text)
		fmt.Fprint(w.log, text.String())
		w.database.Store(empty)
		return nil
	})
	if w.group != nil {
		w.group.rebuilt()
	}
}

// electUnclean is `kafka-leader-election --election-type unclean`.
func (w *world) electUnclean(p *partition, via *machine) {
	w.mayLoseInElection(p, "the operator requests an unclean election")
	c := w.newClient()
	defer c.close()
	resp, err := send[*kmsg.ElectLeadersResponse](c, via.id, time.Second, &kmsg.ElectLeadersRequest{
		Version: 2, ElectionType: 1, TimeoutMillis: 1000,
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: p.topic.name, Partitions: []int32{p.index}}},
	})
	if err == nil && resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0 {
		w.saw("replica elected uncleanly")
	}
}

// removeSetAsideLogs follows the status after a rebuild, which can lack the newest assignments of replicas. It imports
// nothing, so the ledger still fails if such a log had the only copy of an acknowledged record.
func (w *world) removeSetAsideLogs() {
	for _, m := range w.machines {
		for _, dir := range m.glob("*-[0-9]*.before-*") {
			w.note("the operator removes %s on %s", dir, m.name)
			w.must(m.currentDisk().RemoveAll(dir))
		}
	}
}

// recover waits until the cluster is healthy and serves every client again. Producers must be running.
func (w *world) recover(e episode) {
	w.eventually("recovery", func() error {
		var errs []error
		for _, p := range w.allPartitions() {
			errs = append(errs, w.operate(e, p))
		}
		return errors.Join(append(errs, w.checkHealth(), w.resumeDeletion())...)
	})
	if e.has(dropsDatabase) {
		w.removeSetAsideLogs()
	}
	for _, p := range w.allPartitions() {
		p.resume()
	}
	w.awaitService("service after recovery", w.partitions)
	if w.ctx.Err() == nil {
		w.note("recovered")
	}
}

// keepsEligible reports whether a second replica always has the acknowledged records of p.
func (w *world) keepsEligible(p *partition) bool {
	t, _ := w.row(p)
	return !w.upgraded && t.Configs["min.insync.replicas"] == "2"
}

// operate follows the runbooks for a partition. It returns nil if the partition needs nothing more.
func (w *world) operate(e episode, p *partition) error {
	_, row := w.row(p)
	// With replicas, it takes more than one lost disk to need an operator.
	excused := e.has(dropsDisk) && (!e.single() || e.has(clusterWide) || !p.topic.replicated())
	if e.single() && !e.has(dropsDatabase) && p.topic != e.switches && w.keepsEligible(p) {
		excused = false // an eligible replica takes over from a lone leader
	}
	switch {
	case row.Placement.DiskLost && excused && row.Seal.Phase == seal.Pending:
		_, err := w.admin().Switch(w.ctx, p.topic.name, admin.Switch{Action: admin.SwitchAbort})
		return errors.Join(fmt.Errorf("the switch of %s is pending", p), err)
	case row.Placement.DiskLost && excused:
		w.mayLoseInElection(p, "its last in-sync replica has lost its disk")
		w.saw("operator accepted a loss")
		return errors.Join(fmt.Errorf("%s is offline", p), w.admin().Reopen(w.ctx, p.topic.name, p.index, true))
	case row.Seal.Phase == seal.Phase1 && excused:
		return w.unstickSwitch(p)
	case row.Seal.Switching() || !row.Placement.IsZero() || len(row.InSync) < len(row.Replicas):
		return fmt.Errorf("%s has the row %+v", p, row)
	}
	return nil
}

// unstickSwitch uses either remedy for a disk that was lost in phase 1, if the status suggests one.
func (w *world) unstickSwitch(p *partition) error {
	a, name := w.admin(), p.topic.name
	status, err := a.SwitchStatus(w.ctx, name)
	if err == nil && strings.Contains(status.Partitions[p.index].Cause, "--accept-loss") {
		w.mayLoseDiskOnly(p, "its disk was lost during the switch")
		w.saw("operator accepted a loss in phase 1")
		if w.dice.oneIn(2) {
			err = a.Reopen(w.ctx, name, p.index, true)
		} else {
			force := admin.Switch{Action: admin.SwitchForcePhase2, Partition: &p.index, AcceptLoss: true}
			_, err = a.Switch(w.ctx, name, force)
		}
	}
	return errors.Join(fmt.Errorf("%s is in phase 1: %+v", p, status), err)
}

// checkHealth is `strandline cluster status --check` on every node. It also ends drains.
func (w *world) checkHealth() error {
	if w.single() {
		return w.checkReady()
	}
	for _, m := range w.machines {
		c, err := m.admin().Cluster(w.ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		healthy := len(c.Nodes) == nodes && c.UnderReplicated+c.Leaderless == 0 && c.Stale == "" &&
			len(c.Offline)+len(c.Problems) == 0
		for _, n := range c.Nodes {
			if healthy = healthy && n.Status == "online" && !n.Drained; n.Drained {
				_, _ = m.admin().Undrain(w.ctx, n.ID) // the next check sees the result
			}
		}
		if !healthy {
			return fmt.Errorf("%s reports %+v", m.name, c)
		}
	}
	return nil
}

// awaitService waits until each partition has acknowledged a new batch, and has served its last
// record.
func (w *world) awaitService(what string, partitions []*partition) {
	w.awaitServiceFrom(0, what, partitions)
}

// awaitServiceFrom is like awaitService, for a consumer that takes a node for the leader until it
// gets an error. With node 0, it asks for the metadata first.
func (w *world) awaitServiceFrom(node int32, what string, partitions []*partition) {
	since, c := time.Now(), w.newClient()
	defer c.close()
	for _, p := range partitions {
		c.leaders[p] = node
		w.eventually(what, func() error {
			var acknowledged bool
			if p.locked(func() { acknowledged = p.ackedFrom.After(since) }); !acknowledged {
				_, row := w.row(p)
				return fmt.Errorf("%s acknowledges no batch; its row is %+v", p, row)
			}
			last := p.view().end - 1
			next, err := c.fetch(p, last, 1, time.Second)
			if err == nil && next <= last {
				err = fmt.Errorf("%s does not serve offset %d", p, last)
			}
			return err
		})
	}
}

func (w *world) readAll() {
	c := w.newClient()
	defer c.close()
	for _, p := range w.partitions {
		c.readAll(p)
	}
}
