package simulation

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/internal/memnet"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// fault is a kind of failure or of disruptive maintenance. Faults may overlap, also on one machine.
type fault struct {
	name string
	// inject starts the fault, on m unless it affects the whole cluster. It returns what ends it.
	inject func(w *world, m *machine) (end func())
	// spares selects the partitions that must be served while this is the only fault. Nil: none.
	spares func(control.Partition) bool
	traits trait
}

type trait uint

const (
	clusterWide trait = 1 << iota // it involves all nodes, and ignores m
	dropsCache                    // unflushed writes are lost
	dropsDisk
	dropsDatabase // at most one such fault is in an episode
	movesReplicas
	needsEligible // a classic partition is spared only if it keeps eligible replicas
)

var faults = []*fault{
	{"crash", crash((*mem.FS).KillCopy), redundant, 0},
	{"power failure", powerFailure, redundant, dropsCache},
	{"disk loss", crash(emptyDisk), redundant, dropsDisk},
	{"restart", restart, redundant, 0},
	{"pause", pause, redundant, 0},
	{"drain", drain, every, 0},
	{"raise of the format level", raiseFormatLevel, every, 0},
	{"reassignment", reassign, every, movesReplicas},
	{"disk loss of a lone leader", alone(crash(emptyDisk)), inBucket, clusterWide | dropsDisk},
	{"unclean election", electUnclean, inBucket, clusterWide},

	{"link to the next node cut", cut(nextNode), every, 0},
	{"link to the database cut", cut(database), redundant, 0},
	{"link to the bucket cut", cut(bucket), redundant, 0},
	{"reachable only by clients", cut(nextNode, previousNode, database, bucket), redundant, 0},

	{"bucket silent", outage(bucketHost), classic, clusterWide},
	{"bucket down", raise(func(w *world) *atomic.Int32 { return &w.bucketRefuses }), classic, clusterWide},
	{"bucket flaky", raise(func(w *world) *atomic.Int32 { return &w.bucketFlaky }), classic, clusterWide},
	{"database down", databaseDown, settledClassic, clusterWide},
	{"database slow", raise(func(w *world) *atomic.Int32 { return &w.databaseSlow }), nil, clusterWide},

	{"power failure of all nodes", everywhere(powerFailure), nil, clusterWide | dropsCache},
	{"all stop and the last stays down", fullStop, redundant, needsEligible},
	{"database loss", loseDatabase(true), nil, clusterWide | dropsDatabase},
	{"loss of the database and all disks", loseDatabase(false), nil, clusterWide | dropsDatabase | dropsDisk},

	{"links to both nodes cut", cut(nextNode, previousNode), redundant, needsEligible},
	{"disk unusable", spoilDisk, redundant, dropsDisk}, // a node that starts without its directory gets a new one
}

// Selections of partitions.

func every(control.Partition) bool       { return true }
func classic(p control.Partition) bool   { return !p.Seal.Sealed() }
func inBucket(p control.Partition) bool  { return p.Seal.Sealed() && !p.Seal.Switching() }
func redundant(p control.Partition) bool { return len(p.Replicas) > 1 || inBucket(p) }

// settledClassic selects the replicated classic partitions for which no election is due.
func settledClassic(p control.Partition) bool {
	return classic(p) && len(p.Replicas) > 1 && p.Leader == p.Replicas[0]
}

type injector = func(*world, *machine) (end func())

func all(ends ...func()) func() {
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

func emptyDisk(*mem.FS) *mem.FS { return mem.New() }

func crash(left func(*mem.FS) *mem.FS) injector {
	return func(_ *world, m *machine) func() {
		release := m.hold()
		m.amidWrites(func() { m.crash(left) })
		return release
	}
}

// powerFailure loses all unflushed writes or a random part of them. The machine does not close its
// connections.
func powerFailure(w *world, m *machine) func() {
	left := (*mem.FS).SyncedCopy
	if w.dice.oneIn(2) {
		left = func(disk *mem.FS) *mem.FS { return disk.CrashCopy(uint64(w.dice.below(noEnd))) }
	}
	var reconnect func()
	release := m.hold()
	m.amidWrites(func() {
		reconnect = w.net.Cut(m.name, memnet.Everyone)
		m.crash(left)
	})
	return all(release, reconnect)
}

func restart(_ *world, m *machine) func() {
	release := m.hold()
	m.stop()
	return release
}

// fullStop stops the nodes one after another, and starts all but the last again.
func fullStop(w *world, last *machine) func() {
	next := w.machines[last.id%nodes]
	defer all(restart(w, next), restart(w, w.machines[next.id%nodes]))()
	return restart(w, last)
}

// pause freezes the node's network, database and bucket calls, both before and after they take
// effect. Its timers keep running.
func pause(w *world, m *machine) func() {
	m.pauses.Add(1)
	return all(w.net.Cut(m.name, memnet.Everyone), func() { m.pauses.Add(-1) })
}

// drain is undone by the operator, after all faults have ended.
func drain(w *world, m *machine) func() {
	_, _ = w.admin().Drain(w.ctx, m.id) // another fault may prevent it
	return func() {}
}

// raiseFormatLevel lets the rest of the run use the newest formats.
func raiseFormatLevel(w *world, m *machine) func() {
	a := m.admin()
	if c, err := a.Cluster(w.ctx); err == nil {
		if _, err := a.RaiseFormatLevel(w.ctx, c.Nodes[0].NewestFormatLevel); err == nil {
			w.saw("format level raised")
		}
	}
	return func() {}
}

// reassign moves the unreplicated partitions to m. A rebalance spreads them again afterwards.
func reassign(w *world, m *machine) func() {
	req := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 2000}
	for _, p := range w.partitionsOf(func(t *topic) bool { return !t.replicated() }) {
		part := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.index, Replicas: []int32{m.id}}
		req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{
			Topic: p.topic.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{part},
		})
	}
	c := w.newClient()
	defer c.close()
	resp, err := send[*kmsg.AlterPartitionAssignmentsResponse](c, c.anyNode(), requestTimeout, req)
	if err == nil && resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0 {
		w.saw("reassignment accepted")
	}
	return func() {
		spread := admin.Rebalance{ReplicationFactor: 1}
		if out, err := w.admin().Rebalance(w.ctx, spread); err == nil && len(out.Moves) > 0 {
			w.saw("replicas rebalanced")
		}
	}
}

// databaseDown first lets the nodes apply the last election, for which they need the database.
func databaseDown(w *world, m *machine) func() {
	w.sleep(time.Second)
	return outage(databaseHost)(w, m)
}

func spoilDisk(w *world, m *machine) func() {
	return pick(w.dice, []injector{renameDataDirectory, fillDisk})(w, m)
}

func renameDataDirectory(_ *world, m *machine) func() {
	const away = "/away"
	dir := m.config().DataDir
	if m.currentDisk().Rename(dir, away) != nil { // another fault has removed it
		return func() {}
	}
	return func() {
		disk := m.currentDisk()
		if _, err := disk.Stat(dir); err == nil || disk.Rename(away, dir) != nil {
			_ = disk.RemoveAll(away) // the node has a new directory
		}
		_ = disk.SyncDir("/") // or a later power failure could keep only the first rename
	}
}

func fillDisk(_ *world, m *machine) func() {
	m.currentDisk().SetCapacity(1)
	return func() { m.currentDisk().SetCapacity(0) }
}

// alone cuts all links between the nodes until the followers are out of sync, and then injects a fault
// on the first partition's leader. If only that node were cut off, it would hand its partitions over.
func alone(inject injector) injector {
	return func(w *world, m *machine) func() {
		if _, row := w.row(w.partitions[0]); row.Leader > 0 {
			m = w.machines[row.Leader-1]
		}
		defer everywhere(cut(nextNode))(w, m)()
		w.sleep(w.dice.between(2*replicaLag, 3*replicaLag))
		return inject(w, m)
	}
}

// electUnclean crashes a leader that is alone, and the operator does not wait for it. It returns with a
// diverging log. The links are back before the election, which fails unless the replicas can be asked.
func electUnclean(w *world, m *machine) func() {
	release := alone(func(w *world, leader *machine) func() {
		m = leader
		return crash((*mem.FS).KillCopy)(w, m)
	})(w, m)
	w.sleep(2 * lease)
	for _, p := range w.partitionsOf((*topic).replicated) {
		if _, row := w.row(p); classic(row) && len(row.InSync) == 1 && int32(row.Leader) == m.id {
			w.electUnclean(p, w.machines[m.id%nodes])
		}
	}
	return release
}

// The other ends of a machine's links.

func nextNode(m *machine) string     { return m.w.machines[m.id%nodes].name }
func previousNode(m *machine) string { return m.w.machines[(m.id+nodes-2)%nodes].name }
func database(*machine) string       { return databaseHost }
func bucket(*machine) string         { return bucketHost }

func cut(peers ...func(*machine) string) injector {
	return func(w *world, m *machine) func() {
		var heals []func()
		for _, peer := range peers {
			heals = append(heals, w.net.Cut(m.name, peer(m)))
		}
		return all(heals...)
	}
}

func outage(host string) injector {
	return func(w *world, _ *machine) func() { return w.net.Cut(host, memnet.Everyone) }
}

func raise(counter func(*world) *atomic.Int32) injector {
	return func(w *world, _ *machine) func() {
		counter(w).Add(1)
		return func() { counter(w).Add(-1) }
	}
}

// everywhere injects a fault on all machines at once.
func everywhere(inject injector) injector {
	return func(w *world, _ *machine) func() {
		ends := make([]func(), nodes)
		var injecting sync.WaitGroup
		for i, m := range w.machines {
			injecting.Go(func() { ends[i] = inject(w, m) })
		}
		injecting.Wait()
		return all(ends...)
	}
}

// loseDatabase takes the database away for good. The fault ends when the operator has restored it.
func loseDatabase(keepDisks bool) injector {
	return func(w *world, _ *machine) func() {
		reconnect, release := w.net.Cut(databaseHost, memnet.Everyone), func() {}
		if !keepDisks {
			release = everywhere(crash(emptyDisk))(w, nil)
		}
		return func() {
			defer release()
			defer everywhere(pick(w.dice, []injector{restart, crash((*mem.FS).KillCopy)}))(w, nil)()
			reconnect()
			w.rebuild(keepDisks)
		}
	}
}
