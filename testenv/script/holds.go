package script

import (
	"slices"
	"syscall"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// place is a point inside a job: a disk operation or a bucket request. Unlike the points between
// jobs, it can also fail.
type place struct {
	files  fsys.Fault
	bucket memory.Fault
}

// places returns the disk and bucket points by name. Any other name is a partition.Point.
func places() map[string]place {
	return map[string]place{
		// A checkpoint has sampled the logs, and its file is not replaced yet.
		"ckpt.sampled": {files: fsys.Fault{Kinds: fsys.OpRename, Name: "recovery-point-offset-checkpoint"}},
		"ckpt.write":   {files: fsys.Fault{Kinds: fsys.OpWrite, Name: "recovery-point-offset-checkpoint"}},
		// A log is synced, but its owner has not been notified yet.
		"flush.synced": {files: fsys.Fault{Kinds: fsys.OpSyncData, Name: ".log", Late: true}},
		// Records are about to be read from disk.
		"disk.read": {files: fsys.Fault{Kinds: fsys.OpRead, Name: ".log"}},
		// The checkpoints are lowered for a purge, and nothing is removed yet.
		"purge.lowered": {files: fsys.Fault{Kinds: fsys.OpRemoveAll, Name: "/h"}},
		// The files of the old history are gone, but partition.metadata is not updated yet.
		"purge.wiped": {files: fsys.Fault{Kinds: fsys.OpCreate, Name: "partition.metadata"}},
		// An upload is in flight and can no longer be canceled.
		"remote.put": {bucket: memory.Fault{Ops: memory.OpPut, Key: ".log", Adrift: true}},
		// Records are about to be read from the bucket, or were read. Eviction probes them with ReadAt.
		"remote.read":      {bucket: memory.Fault{Ops: memory.OpGet, Key: ".log"}},
		"remote.read.done": {bucket: memory.Fault{Ops: memory.OpGet, Key: ".log", Late: true}},
		// A topic change is about to be written to the bucket.
		"change.put": {bucket: memory.Fault{Ops: memory.OpPut, Key: "cluster/"}},
	}
}

// hold blocks every goroutine that reaches a point.
type hold struct {
	point    string
	reported int        // hits already reported in an outcome
	hits     func() int // number of arrivals so far
	release  func()
}

// hold starts blocking at a point.
func (w *World) hold(point, topic string) string {
	h := &hold{point: point}
	if at, ok := places()[point]; ok {
		c := make(chan struct{})
		h.release = func() { close(c) }
		h.hits = w.machine.inject(at, func(f *fsys.Fault, b *memory.Fault) { f.Hold, b.Hold, f.Sticky, b.Sticky = c, c, true, true })
	} else {
		g := w.machine.jobs.Hold(point, topic)
		h.release, h.hits = g.Open, g.Reached
	}
	w.holds = append(w.holds, h)
	return ""
}

// inject adds a fault, configured by change, at a place. It returns a function that counts its
// hits.
func (m *machine) inject(at place, change func(*fsys.Fault, *memory.Fault)) (hits func() int) {
	change(&at.files, &at.bucket)
	if at.files.Kinds != 0 {
		return m.files.Add(at.files)
	}
	return m.bucket.Add(at.bucket)
}

// release unblocks current and future arrivals at a point.
func (w *World) release(point string) string {
	i := slices.IndexFunc(w.holds, func(h *hold) bool { return h.point == point })
	if i < 0 {
		w.ledger.wrong("%s is not held", point)
		return ""
	}
	h := w.holds[i]
	w.holds = slices.Delete(w.holds, i, i+1)
	w.requireHit(h)
	h.release()
	return ""
}

// requireHit records a violation if the point was never reached.
func (w *World) requireHit(h *hold) {
	if h.hits() == 0 {
		w.ledger.wrong("%s was never reached, so the scene proves nothing", h.point)
	}
}

// fail makes the next operations at a place fail, the given number of times.
func (w *World) fail(point string, times int) string {
	at, ok := places()[point]
	if !ok {
		w.ledger.wrong("%s cannot fail: it is not a disk or bucket operation", point)
		return ""
	}
	hits := w.machine.inject(at, func(f *fsys.Fault, b *memory.Fault) {
		f.Err, b.Err, f.Times, b.Times = syscall.EIO, remote.ErrUnavailable, times, times
	})
	w.fails = append(w.fails, &hold{point: point, hits: hits})
	return ""
}
