package script

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
)

// recovery exceeds every retry delay and every grace period for readers.
const recovery = 15 * time.Minute

// check verifies the node at the end of a scene, after faults are cleared and all work is done, and
// again after a power cut. Each log must hold exactly the acknowledged records, and neither the
// disk nor the bucket may hold data of another history.
func (w *World) check() {
	w.machine.files.Clear()
	w.machine.bucket.Clear()
	if w.machine.node == nil {
		w.must("start", w.start())
	}
	pass(recovery)
	w.checkAll("at the end of the scene")
	w.crash((*mem.FS).SyncedCopy)
	w.must("start after a power cut", w.start())
	w.checkAll("after a power cut at the end of the scene")
}

func (w *World) must(what, failure string) {
	w.t.Helper()
	if failure != "" {
		w.t.Fatalf("%s: %s", what, failure)
	}
}

// pass advances the fake clock and waits until all goroutines are blocked again.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (w *World) checkAll(when string) {
	w.t.Helper()
	var dirs, objects []string
	for _, t := range w.machine.node.Broker().Catalog().Topics() {
		for _, p := range t.Partitions {
			tp := tiers.TopicPartition{Topic: t.Name, Partition: p.Index}
			dirs = append(dirs, fmt.Sprintf("%s/%d h%d", t.Name, p.Index, p.Gen))
			objects = append(objects, w.checkLog(when, t, tp)...)
		}
	}
	if wrong := w.ledger.faults(); len(wrong) > 0 {
		w.t.Errorf("%s: %s", when, strings.Join(wrong, "\n"))
	}
	if have := strings.Split(w.dirs(), ", "); !sameNames(have, dirs) {
		w.t.Errorf("%s the disk holds %v, and the histories are %v", when, have, dirs)
	}
	if have := w.machine.bucket.Keys("topics/"); !sameNames(have, objects) {
		w.t.Errorf("%s the bucket holds %v, but the segments reference %v", when, have, objects)
	}
}

func sameNames(a, b []string) bool {
	if len(b) == 0 {
		b = []string{"none"}
	}
	if len(a) == 0 {
		a = []string{"none"}
	}
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}

// checkLog reads a whole log and returns the object keys of its segments.
func (w *World) checkLog(when string, t control.Topic, tp tiers.TopicPartition) (objects []string) {
	w.t.Helper()
	var marks tiers.Watermarks
	failure := w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		o, err := b.Owner(tp.Topic, tp.Partition)
		if err != nil {
			return err
		}
		marks = o.View().Watermarks
		segments, err := o.Segments(ctx)
		objects = keys(segments)
		return err
	})
	if failure != "" {
		w.t.Errorf("%s %s is unavailable: %s", when, tp, failure)
		return nil
	}
	next := marks.LogStart
	for next < marks.HighWatermark {
		f := read(tp, next)
		f.wait = time.Minute
		got, err := w.fetchOne(f)
		if err != nil || len(got.ranges) != 1 || got.ranges[0][0] != next {
			w.t.Errorf("%s %s has [%d,%d), and a fetch at %d gives %s, %v", when, tp, marks.LogStart, marks.LogEnd, next, got, err)
			return objects
		}
		next = got.ranges[0][1] + 1
	}
	start, end := w.ledger.bounds(w.history(tp))
	if marks.LogEnd != end || marks.HighWatermark != end {
		w.t.Errorf("%s %s ends at %d, its high watermark is %d, but the acknowledged records end at %d", when, tp, marks.LogEnd, marks.HighWatermark, end)
	}
	if marks.LogStart > start && !retains(t) {
		w.t.Errorf("%s %s starts at %d, but was trimmed only to %d", when, tp, marks.LogStart, start)
	}
	return objects
}

// retains reports whether the settings of a topic may move its log start.
func retains(t control.Topic) bool {
	for name := range t.Configs {
		if strings.HasPrefix(name, "retention.") || name == "remote.log.delete.on.disable" {
			return true
		}
	}
	return false
}

// keys returns the object keys of the uploaded segments.
func keys(segments []partition.SegmentInfo) (out []string) {
	for _, s := range segments {
		if s.Key != "" && s.Tier != "local" {
			out = append(out, s.Key, strings.TrimSuffix(s.Key, ".log")+".meta")
		}
	}
	return out
}
