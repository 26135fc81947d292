package script

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// showLog formats the partition owner's view of the log.
func (w *World) showLog(tp tiers.TopicPartition) string {
	out := ""
	failure := w.owner(tp, func(_ context.Context, o *partition.Owner) error {
		v := o.View()
		if v.Err != nil {
			return v.Err
		}
		out = fmt.Sprintf("[%d,%d) %s", v.LogStart, v.LogEnd, v.Lineage)
		if v.HighWatermark != v.LogEnd {
			out += fmt.Sprintf(", high watermark %d", v.HighWatermark)
		}
		if v.LocalLogStart != v.LogStart {
			out += fmt.Sprintf(", disk from %d", v.LocalLogStart)
		}
		if v.RemoteEnd > v.LogStart {
			out += fmt.Sprintf(", copied to %d", v.RemoteEnd)
		}
		return nil
	})
	return out + failure
}

// named formats a partition as scripts write it.
func (w *World) named(id tiers.PartitionID) string {
	name := "(deleted)"
	if b, err := w.runningBroker(); err == nil {
		if t, ok := b.Catalog().TopicByID(id.Topic); ok {
			name = t.Name
		}
	}
	return fmt.Sprintf("%s/%d", name, id.Index)
}

// objects lists the segments that have a data object in the bucket.
func (w *World) objects() string {
	var out []string
	for _, key := range w.machine.bucket.Keys("topics/") {
		name, err := remote.ParseKey(key)
		switch {
		case err != nil:
			return errorText(err)
		case !name.Meta:
			out = append(out, fmt.Sprintf("%s h%d at %d", w.named(name.Partition), name.Gen, name.Base))
		}
	}
	return orNone(out)
}

func orNone(list []string) string {
	if len(list) == 0 {
		return "none"
	}
	return strings.Join(list, ", ")
}

// dirs lists the history directories on disk.
func (w *World) dirs() string {
	var out []string
	partitions, err := w.machine.disk.ReadDir(testenv.DataDir)
	if err != nil {
		return errorText(err)
	}
	for _, p := range partitions {
		if !p.IsDir() {
			continue
		}
		histories, err := w.machine.disk.ReadDir(path.Join(testenv.DataDir, p.Name()))
		if err != nil {
			return errorText(err)
		}
		for _, h := range histories {
			if h.IsDir() {
				out = append(out, w.partitionOfDir(p.Name())+" "+h.Name())
			}
		}
	}
	return orNone(out)
}

// partitionOfDir returns the partition that a directory belongs to, as scripts write it.
func (w *World) partitionOfDir(dir string) string {
	id, index, _ := strings.Cut(dir, "-")
	topic, err := tiers.ParseTopicID(id)
	if err != nil {
		return dir
	}
	var i int32
	if _, err := fmt.Sscan(index, &i); err != nil {
		return dir
	}
	return w.named(tiers.PartitionID{Topic: topic, Index: i})
}

// checkpoints returns a partition's entries in the checkpoint files.
func (w *World) checkpoints(tp tiers.TopicPartition) string {
	id := w.history(tp).id
	var out []string
	for _, f := range [][2]string{{"recovery point", "recovery-point-offset-checkpoint"}, {"log start", "log-start-offset-checkpoint"}} {
		b, err := fsys.ReadFile(w.machine.disk, path.Join(testenv.DataDir, f[1]))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return errorText(err)
		}
		for line := range strings.Lines(string(b)) {
			if at, ok := strings.CutPrefix(line, fmt.Sprintf("%s %d ", id.Topic.Hex(), id.Index)); ok {
				out = append(out, f[0]+" "+strings.TrimSpace(at))
			}
		}
	}
	return orNone(out)
}

// corrupt flips a bit of the batch on disk that holds an offset. It simulates a media fault.
func (w *World) corrupt(tp tiers.TopicPartition, at tiers.Offset) string {
	h := w.history(tp)
	dir := path.Join(broker.PartitionDir(testenv.DataDir, h.id), fmt.Sprintf("h%d", h.gen))
	files, err := w.machine.disk.ReadDir(dir)
	if err != nil {
		return errorText(err)
	}
	for _, f := range files {
		name := path.Join(dir, f.Name())
		if path.Ext(name) != ".log" {
			continue
		}
		b, err := fsys.ReadFile(w.machine.disk, name)
		if err != nil {
			return errorText(err)
		}
		if pos, ok := find(b, at); ok {
			b[pos+batch.HeaderSize] ^= 1
			return errorText(fsys.WriteFileAtomic(w.machine.disk, name, b, 0o644))
		}
	}
	return fmt.Sprintf("%d is not on disk", at)
}

// find returns the position of the batch that holds an offset.
func find(log []byte, at tiers.Offset) (pos int64, ok bool) {
	for pos < int64(len(log)) {
		h, err := batch.Parse(log[pos:])
		if err != nil || h.Size() <= 0 {
			return 0, false
		}
		if h.BaseOffset <= at && at < h.Next() {
			return pos, true
		}
		pos += h.Size()
	}
	return 0, false
}
