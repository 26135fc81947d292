package script

import (
	"slices"
	"syscall"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// place is where a point lies that is no border between two jobs: an operation of
// the disk or a call of the bucket. Those can also fail.
type place struct {
	files  fsys.Fault
	bucket memory.Fault
}

// places are the points of the disk and of the bucket by their names. Any other
// name is a partition.Point.
func places() map[string]place {
	return map[string]place{
		// A checkpoint has sampled the logs, and its file is not replaced yet.
		"ckpt.sampled": {files: fsys.Fault{Kinds: fsys.OpRename, Name: "recovery-point-offset-checkpoint"}},
		"ckpt.write":   {files: fsys.Fault{Kinds: fsys.OpWrite, Name: "recovery-point-offset-checkpoint"}},
		// A log is synced, and its owner does not know yet.
		"flush.synced": {files: fsys.Fault{Kinds: fsys.OpSyncData, Name: ".log", Late: true}},
		// Records are to be read from disk.
		"disk.read": {files: fsys.Fault{Kinds: fsys.OpRead, Name: ".log"}},
		// The checkpoints are lowered for a purge, and nothing is removed yet.
		"purge.lowered": {files: fsys.Fault{Kinds: fsys.OpRemoveAll, Name: "/h"}},
		// The files of the old history are gone, and the folder does not say so yet.
		"purge.wiped": {files: fsys.Fault{Kinds: fsys.OpCreate, Name: "partition.metadata"}},
		// Records are on their way to the bucket, and nobody can call them back.
		"remote.put": {bucket: memory.Fault{Ops: memory.OpPut, Key: ".log", Adrift: true}},
		// Records are to be read from the bucket, or were read. Eviction probes them with ReadAt.
		"remote.read":      {bucket: memory.Fault{Ops: memory.OpGet, Key: ".log"}},
		"remote.read.done": {bucket: memory.Fault{Ops: memory.OpGet, Key: ".log", Late: true}},
		// A change of topics is to go to the bucket.
		"change.put": {bucket: memory.Fault{Ops: memory.OpPut, Key: "cluster/"}},
	}
}

// hold keeps everybody at a point who comes there.
type hold struct {
	point   string
	told    int        // how many of hits the script knows of
	hits    func() int // who came so far
	release func()
}

// hold begins to hold a point.
func (w *World) hold(point, topic string) string {
	h := &hold{point: point}
	if at, ok := places()[point]; ok {
		c := make(chan struct{})
		h.release = func() { close(c) }
		h.hits = w.machine.strike(at, func(f *fsys.Fault, b *memory.Fault) { f.Hold, b.Hold, f.Sticky, b.Sticky = c, c, true, true })
	} else {
		g := w.machine.jobs.Hold(point, topic)
		h.release, h.hits = g.Open, g.Reached
	}
	w.holds = append(w.holds, h)
	return ""
}

// strike puts a fault at a place, as change wants it, and returns how to ask how
// often it struck.
func (m *machine) strike(at place, change func(*fsys.Fault, *memory.Fault)) (hits func() int) {
	change(&at.files, &at.bucket)
	if at.files.Kinds != 0 {
		return m.files.Add(at.files)
	}
	return m.bucket.Add(at.bucket)
}

// release lets those go on who are held at a point, and those who come later.
func (w *World) release(point string) string {
	i := slices.IndexFunc(w.holds, func(h *hold) bool { return h.point == point })
	if i < 0 {
		w.truth.wrong("%s is not held", point)
		return ""
	}
	h := w.holds[i]
	w.holds = slices.Delete(w.holds, i, i+1)
	w.needed(h)
	h.release()
	return ""
}

// needed complains of a point that nobody came to.
func (w *World) needed(h *hold) {
	if h.hits() == 0 {
		w.truth.wrong("nobody came to %s: this shows nothing", h.point)
	}
}

// fail has what comes to a place fail, so many times.
func (w *World) fail(point string, times int) string {
	at, ok := places()[point]
	if !ok {
		w.truth.wrong("%s cannot fail: it is no operation of the disk or the bucket", point)
		return ""
	}
	hits := w.machine.strike(at, func(f *fsys.Fault, b *memory.Fault) {
		f.Err, b.Err, f.Times, b.Times = syscall.EIO, remote.ErrUnavailable, times, times
	})
	w.fails = append(w.fails, &hold{point: point, hits: hits})
	return ""
}
