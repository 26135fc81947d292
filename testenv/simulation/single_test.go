package simulation

// A single node, which is the default deployment. Its control database is SQLite on its own disk.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

var singleNode = &deployment{name: "singleNode", size: 1, topics: unreplicated(topics...), faults: []*fault{
	cluster.fault("bucket silent"), cluster.fault("bucket down"), cluster.fault("bucket flaky"),
	{"crash", crash((*mem.FS).KillCopy), nil, 0},
	{"power failure", powerFailure, nil, clusterWide | dropsCache},
	{"restart", restart, nil, 0},
	{"pause", pause, nil, 0},
	{"disk full", fillDisk, nil, 0},
	{"database loss", loseOwnDatabase(true), nil, dropsDatabase},
	{"disk loss", loseOwnDatabase(false), nil, dropsDatabase | dropsDisk},
}}

func TestSingleNode(t *testing.T) { singleNode.test(t, 1, 1) }

func (w *world) single() bool { return len(w.machines) == 1 }

func unreplicated(kinds ...*topic) (out []*topic) {
	for _, t := range kinds {
		lone := *t
		lone.replicas = 1
		out = append(out, &lone)
	}
	return out
}

// ownDatabase is what the simulation last read from a single node's control database.
type ownDatabase struct {
	mu    sync.Mutex
	at    time.Time
	state control.State
	lost  bool // until the rebuild; state is from just before the loss
}

// read opens a copy of the database, so that the node is not affected.
func (o *ownDatabase) read(m *machine, force bool) control.State {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lost || !force && o.at.Equal(time.Now()) {
		return o.state
	}
	disk := m.currentDisk().KillCopy()
	disk.SetCapacity(0)
	store, err := sqlite.Open(disk, m.config().DataDir+"/"+gateway.ControlFile, sqlite.Options{})
	if err == nil {
		o.at = time.Now()
		o.state, err = store.Dump(context.Background())
		err = errors.Join(err, store.Close())
	}
	if err != nil {
		m.w.fail("a copy of the control database is unreadable: %w", err)
	}
	return o.state
}

func (o *ownDatabase) setLost(lost bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lost, o.at = lost, time.Time{}
}

// loseOwnDatabase kills the node, and removes its database or replaces its disk. The fault ends with the rebuild.
func loseOwnDatabase(keepDisk bool) injector {
	return func(w *world, m *machine) func() {
		release := pick(w.dice, []injector{restart, crash((*mem.FS).KillCopy)})(w, m)
		w.own.read(m, true)
		w.own.setLost(true)
		if !keepDisk {
			m.crash(emptyDisk)
		}
		for _, suffix := range []string{"", "-wal"} {
			_ = m.currentDisk().Remove(m.config().DataDir + "/" + gateway.ControlFile + suffix) // it may not exist
		}
		return func() {
			defer release()
			w.rebuildSingle(m, keepDisk)
		}
	}
}

// rebuildSingle is `strandline rebuild`. Other faults can make an attempt fail.
func (w *world) rebuildSingle(m *machine, inPlace bool) {
	if !inPlace {
		for _, p := range w.allPartitions() {
			w.mayLoseDiskOnly(p, "the disk is lost")
		}
	}
	w.eventually("a rebuild", func() error {
		if !inPlace {
			m.crash(emptyDisk)
		}
		process, disk := m.newCommand()
		defer process.kill()
		report, err := gateway.Rebuild(process.life, m.config(), gateway.RebuildDeps{
			InPlace: inPlace, FS: disk, Log: m.logger(process), Bucket: bucketClient{w.bucket, process},
		})
		if process.life.Err() != nil {
			err = errors.New("the machine crashed")
		}
		if err != nil {
			w.note("the rebuild failed: %v", err)
			return err
		}
		var text strings.Builder
		report.WriteTo(&text)
		fmt.Fprint(w.log, text.String())
		return nil
	})
	w.database.Store(model.New(model.Options{})) // only its identity is used
	w.own.setLost(false)
	w.group.rebuilt()
}

// checkReady is the readiness probe, and the state of each partition.
func (w *world) checkReady() error {
	a := w.admin()
	health, err := a.Ready(w.ctx)
	if err != nil || health.Status != "ok" {
		return errors.Join(fmt.Errorf("the node is not ready: %+v", health), err)
	}
	c, err := a.Cluster(w.ctx)
	if err == nil && len(c.Problems)+len(c.Offline) > 0 {
		err = fmt.Errorf("the node reports %+v", c)
	}
	return err
}
