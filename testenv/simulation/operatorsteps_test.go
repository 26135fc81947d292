package simulation

// Steps for scenarios in which an operator runs nodes with their default settings.

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// defaults restores the intervals that the simulation shortens, so that background activity does not
// do a scenario's steps for it. Only the lease and the return to preferred leaders stay short.
func defaults(c *gateway.Config) {
	d := gateway.DefaultConfig()
	c.SnapshotInterval, c.RetentionCheck, c.DrainTimeout = d.SnapshotInterval, d.RetentionCheck, d.DrainTimeout
	c.Cleaner.CheckInterval, c.Cluster.ReplicaLag = d.Cleaner.CheckInterval, d.Cluster.ReplicaLag
	c.NodeRack, c.Cluster.BalanceDelay = "", 500*time.Millisecond
}

func noUploadOnStop(c *gateway.Config) { c.UploadOnStop = false }

// threeNodes is directed with the settings of defaults, which tune may change.
func threeNodes(t *testing.T, tune func(*gateway.Config), play func(w *world, a, b, c *machine)) {
	t.Helper()
	directedAfter(t, func(w *world) {
		w.tune = func(c *gateway.Config) {
			defaults(c)
			if tune != nil {
				tune(c)
			}
		}
	}, play)
}

// twoNodes is threeNodes for a cluster without the third node. Its controller is a.
func twoNodes(t *testing.T, tune func(*gateway.Config), play func(w *world, a, b *machine)) {
	t.Helper()
	threeNodes(t, tune, func(w *world, a, b, c *machine) {
		w.shrinkToTwo(a, b, c)
		play(w, a, b)
	})
}

// shrinkToTwo removes c from the cluster, and makes a the controller.
func (w *world) shrinkToTwo(a, b, c *machine) {
	w.stopNodes(c, b)
	w.retry("the removal of "+c.name, func() error { return a.admin().RemoveNode(w.ctx, c.id) })
	w.await("a controller", func() bool { return checked(a.admin().Cluster(w.ctx))(w).Nodes[0].Controller })
	w.startNodes(b)
	w.await("two online nodes", func() bool { return a.onlineNodes() == 2 && b.onlineNodes() == 2 })
}

// checked ends the scenario if a call returns an error: checked(f())(w).
func checked[T any](value T, err error) func(*world) T {
	return func(w *world) T {
		w.must(err)
		return value
	}
}

// containing returns an error unless the printed form of got has all parts.
func containing(got any, parts ...string) error {
	for _, part := range parts {
		if text := fmt.Sprint(got); !strings.Contains(text, part) {
			return fmt.Errorf("%q is not in %q", part, text)
		}
	}
	return nil
}

// rejected requires an error with the given text.
func (w *world) rejected(err error, text string) { w.must(containing(err, text)) }

// logged returns the lines that m has logged.
func (m *machine) logged() string { return m.w.log.tail(m.w.log.length(), " "+m.name) }

// awaitHealthy waits until all replicas are in sync and the preferred ones lead.
func (w *world) awaitHealthy(partitions ...*partition) {
	for _, p := range partitions {
		w.awaitRow("a healthy partition", p, healthyRow)
	}
}

func healthyRow(p control.Partition) bool {
	return len(p.Replicas) > 0 && len(p.InSync) == len(p.Replicas) && p.Leader == p.Replicas[0]
}

// settledRow also requires that no reassignment, recovery or loss is pending.
func settledRow(p control.Partition) bool { return healthyRow(p) && p.Placement.IsZero() }

func (m *machine) inSync(p control.Partition) bool { return slices.Contains(p.InSync, m.nodeID()) }

// changesTo returns the changes that give a topic these settings.
func changesTo(configs settings) map[string]*string {
	changes := map[string]*string{}
	for name, value := range configs {
		changes[name] = &value
	}
	return changes
}

func (m *machine) configure(p *partition, configs settings) error {
	return m.admin().AlterConfigs(m.w.ctx, p.topic.name, changesTo(configs))
}

// upload closes and uploads the active segment through m's admin API.
func (m *machine) upload(p *partition) {
	a, ctx := m.admin(), m.w.ctx
	m.w.retry("an upload", func() error {
		return errors.Join(a.Roll(ctx, p.topic.name, p.index), a.Copy(ctx, p.topic.name, p.index, true))
	})
}

func (m *machine) compact(p *partition) error {
	_, err := m.admin().Compact(m.w.ctx, p.topic.name, p.index)
	return err
}

// stores reports whether a file on m's disk contains text.
func (m *machine) stores(text string) bool {
	disk := m.currentDisk().KillCopy()
	var search func(dir string) bool
	search = func(dir string) bool {
		return slices.ContainsFunc(checked(disk.ReadDir(dir))(m.w), func(e fs.DirEntry) bool {
			name := path.Join(dir, e.Name())
			if e.IsDir() {
				return search(name)
			}
			return bytes.Contains(checked(fsys.ReadFile(disk, name))(m.w), []byte(text))
		})
	}
	return search("/")
}

// glob returns the files that match a pattern relative to m's data directory.
func (m *machine) glob(pattern string) []string {
	found := []string{m.config().DataDir}
	for element := range strings.SplitSeq(pattern, "/") {
		var deeper []string
		for _, dir := range found {
			entries, _ := m.currentDisk().ReadDir(dir) // a file has none
			for _, e := range entries {
				if checked(path.Match(element, e.Name()))(m.w) {
					deeper = append(deeper, path.Join(dir, e.Name()))
				}
			}
		}
		found = deeper
	}
	return found
}

// onlineNodes returns the number of brokers in m's metadata.
func (m *machine) onlineNodes() int {
	return len(ask[*kmsg.MetadataResponse](m, &kmsg.MetadataRequest{Version: 9}).Brokers)
}
