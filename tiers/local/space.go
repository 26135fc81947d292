package local

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// A nearly full disk rejects appends to all its logs, leaving space for checkpoints, the control
// database and deletions. Reads, uploads and deletions continue. Appends resume automatically.

// ErrFull is wrapped in a StorageFailed error when an append is rejected because the disk is
// full. The log is unchanged.
var ErrFull = errors.New("the disk is full")

const resumes = "writes resume automatically once space is free"

const (
	reserveFile = "reserve" // holds space for starting on a disk that other programs have filled
	probeFile   = "probe"   // written to test whether the disk accepts writes
	reserveSize = 4 << 20
	probeSize   = 4 << 10

	// maxProbePause is the maximum number of space checks between two probes.
	maxProbePause = 32
)

// Room is a disk's free space, in bytes.
type Room struct {
	Free, Total int64 // zero until the first check
	Floor       int64 // appends are rejected while Free is below this value
	Full        error // why appends are currently rejected, or nil
	Inodes      Inodes
}

// Resume returns the free space at which a full disk accepts appends again. The margin above Floor
// prevents flapping.
func (r Room) Resume() int64 { return r.Floor + r.Floor/4 }

// freeSpace tracks free space. mu is never held during I/O, so a stalled disk does not block status
// queries.
type freeSpace struct {
	full   atomic.Pointer[error] // read by the logs with every append
	spare  atomic.Int64          // bytes that appends may use before the next check
	keep   atomic.Int64          // the part of spare that preallocation must not use
	wanted atomic.Int64          // see Wanted

	spaceCheck sync.Mutex // held during a space check
	failed     bool       // the last check failed and was logged
	pause      int        // space checks between two probes
	waiting    int        // space checks until the next probe
	probedFree int64      // free space at the last probe that failed

	mu                   sync.Mutex
	least                int64 // set by KeepFree
	seen                 Room
	countsInodes         bool                // the file system has reported a free inode
	cause                error               // of seen.Full
	contents             string              // set by SetContents
	reclaim              func() (freed bool) // set by Neighbour
	failedWrites         uint64              // writes that failed for lack of space, regardless of the reported free space
	failedWritesAtResume uint64              // value of the previous field when appends last resumed
}

// KeepFree rejects appends while free space is below floor, capped at 5% of the disk, and keeps a
// reserve file that is released if startup needs space. With 0, only failed writes mark the disk
// as full.
func (d *Disk) KeepFree(floor int64) {
	d.freeSpace.mu.Lock()
	d.freeSpace.least = floor
	d.freeSpace.mu.Unlock()
	d.CheckRoom()
}

// Neighbour registers a user of the disk whose files are expendable. reclaim deletes some if
// space is low and reports whether it did. It is called on every space check and before an append
// fails for lack of space.
func (d *Disk) Neighbour(reclaim func() (freed bool)) {
	d.freeSpace.mu.Lock()
	defer d.freeSpace.mu.Unlock()
	d.freeSpace.reclaim = reclaim
}

// reclaimSpace has the registered neighbour free some space, and reports whether it did.
func (d *Disk) reclaimSpace() bool {
	d.freeSpace.mu.Lock()
	reclaim := d.freeSpace.reclaim
	d.freeSpace.mu.Unlock()
	return reclaim != nil && reclaim()
}

// Room returns the result of the last space check.
func (d *Disk) Room() Room {
	d.freeSpace.mu.Lock()
	defer d.freeSpace.mu.Unlock()
	return d.freeSpace.seen
}

// SetContents sets the description of what holds the disk's space, which becomes part of the error
// of a full disk.
func (d *Disk) SetContents(contents string) {
	r := &d.freeSpace
	r.mu.Lock()
	defer r.mu.Unlock()
	r.contents = contents
	if r.seen.Full != nil {
		d.rejectAppends(r.cause)
	}
}

// SetHeadroom stops preallocation from using the last bytes above the floor, which eviction keeps free.
func (d *Disk) SetHeadroom(bytes int64) { d.freeSpace.keep.Store(bytes) }

// Releasing returns the bytes of dropped segments whose space is not free yet, mostly because
// their files are kept for readers.
func (d *Disk) Releasing() int64 { return d.files.releasing.Load() }

// Freeing returns the part of Releasing that has no readers, and that the file system is freeing.
func (d *Disk) Freeing() int64 { return d.files.freeing.Load() }

// Full returns an error while the disk is too full for appends.
func (d *Disk) Full() error {
	if err := d.freeSpace.full.Load(); err != nil {
		return *err
	}
	return nil
}

// exempts reports whether batches may be written although free space is below the floor. Transaction
// markers may use half of it, because an open transaction keeps segments from being uploaded.
func (d *Disk) exempts(hs []batch.Header) bool {
	if d.Failed() != nil || slices.ContainsFunc(hs, func(h batch.Header) bool { return !h.Control() }) {
		return false
	}
	r := &d.freeSpace
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failedWrites == r.failedWritesAtResume && r.seen.Free > r.seen.Floor/2
}

// take charges an append against the free space seen at the last check, and checks again once
// that is used up, since a fast producer can outrun the periodic check. It returns an error if
// the disk is full.
func (d *Disk) take(n int64) error {
	if d.freeSpace.spare.Add(-n) < 0 {
		d.CheckRoom()
		d.freeSpace.spare.Add(-n)
		if err := d.Failed(); err != nil {
			return err
		}
	}
	return d.Full()
}

// CheckRoom checks that the directory still exists and blocks or unblocks appends by free space.
// Call it periodically. After an out-of-space error, a probe file must first be written and
// synced, with backoff, because free space does not reveal quota or inode exhaustion.
func (d *Disk) CheckRoom() {
	r := &d.freeSpace
	r.spaceCheck.Lock()
	defer r.spaceCheck.Unlock()
	d.checkDirectory()
	d.retryDeletions()
	d.reclaimSpace()
	now := d.measure()
	switch {
	case now.known && now.Free < now.Floor:
		r.mu.Lock()
		defer r.mu.Unlock()
		d.rejectAppends(fmt.Errorf("%w: %d bytes are free and %d are reserved (disk.min_free_bytes); %s",
			ErrFull, now.Free, now.Floor, resumes))
	case now.least > 0 && now.Inodes.below(now.Inodes.Floor()):
		r.mu.Lock()
		defer r.mu.Unlock()
		d.rejectAppends(fmt.Errorf("%w: only %d of %d inodes are free; %s",
			ErrFull, now.Inodes.Free, now.Inodes.Total, resumes))
	case now.Full == nil:
		d.keepReserve(now)
	case now.known && now.Free < now.Resume():
	case now.failedWrites > now.failedWritesAtResume && !d.probeSucceeds(now.Free):
	default:
		d.reopen(now)
	}
}

// spaceCheck is the result of one space check.
type spaceCheck struct {
	Room
	known                              bool // the free space could be read
	least                              int64
	failedWrites, failedWritesAtResume uint64
}

// measure reads the disk's free space.
func (d *Disk) measure() spaceCheck {
	r := &d.freeSpace
	free, total, err := d.fs.Free(d.dir)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !r.failed {
		d.out.Warn("failed to read free disk space", "dir", d.dir, "err", err)
	}
	r.failed = err != nil
	inodes := d.countInodes()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen.Free, r.seen.Total, r.seen.Floor = free, total, min(r.least, total/20)
	r.seen.Inodes = r.credibleInodes(inodes)
	if spare := int64(math.MaxInt64); err != nil || r.seen.Floor <= 0 {
		r.spare.Store(spare)
	} else if inodes.below(2 * maxInodeFloor) { // any append can roll a segment
		r.spare.Store(0)
	} else { // avoid checking on every append near the floor
		r.spare.Store(max(free-r.seen.Floor, r.seen.Floor/16))
	}
	return spaceCheck{r.seen, err == nil, r.least, r.failedWrites, r.failedWritesAtResume}
}

// reopen resumes appends, unless another write has failed since the check now.
func (d *Disk) reopen(now spaceCheck) {
	r := &d.freeSpace
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failedWrites != now.failedWrites {
		return
	}
	r.failedWritesAtResume, r.pause, r.waiting = r.failedWrites, 0, 0
	r.seen.Full = nil
	r.full.Store(nil)
	d.out.Info("disk space is available again; accepting writes", "dir", d.dir, "free_bytes", now.Free)
}

// isNoSpace reports whether a write failed for lack of space or quota.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// noteNoSpace marks the disk as full if err shows a lack of space.
func (d *Disk) noteNoSpace(err error) {
	if !isNoSpace(err) {
		return
	}
	r := &d.freeSpace
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failedWrites++
	d.rejectAppends(fmt.Errorf("%w: a write failed (%w); %s", ErrFull, err, resumes))
}

// ForDeletion runs a write that deletions depend on. If the disk is full, it releases the reserve
// file and retries. The reserve is recreated when space allows.
func (d *Disk) ForDeletion(write func() error) error {
	err := write()
	if err != nil && d.spendReserve(err) {
		err = write()
	}
	return err
}

// spendReserve deletes the reserve file if err shows a lack of space, and reports whether it did.
func (d *Disk) spendReserve(err error) bool {
	if !isNoSpace(err) {
		return false
	}
	d.noteNoSpace(err) // appends must not use the freed space
	if d.fs.Remove(path.Join(d.dir, reserveFile)) != nil {
		return false
	}
	d.out.Warn("disk is full; deleting the preallocated reserve file to make space for retention and deletions", "dir", d.dir, "reserve_bytes", reserveSize)
	return true
}

// rejectAppends starts rejecting appends. The caller holds mu.
func (d *Disk) rejectAppends(why error) {
	r := &d.freeSpace
	first := r.seen.Full == nil
	r.cause = why
	if r.contents != "" {
		why = fmt.Errorf("%w; %s", why, r.contents)
	}
	r.seen.Full = tiers.E(tiers.StorageFailed, "append", d.dir, "%w", why)
	full := r.seen.Full // a copy, because readers use it without the lock
	r.full.Store(&full)
	if first {
		d.out.Error("disk is full; its partitions are read-only until space is freed", "dir", d.dir, "err", why)
	}
}

// probeSucceeds reports whether a probe write succeeds. It backs off after a failure, until
// the reported free space has grown. The caller holds spaceCheck.
func (d *Disk) probeSucceeds(free int64) bool {
	r := &d.freeSpace
	if r.waiting > 0 && free < r.probedFree+reserveSize {
		r.waiting--
		return false
	}
	if d.probe() == nil {
		return true
	}
	r.pause = min(max(1, 2*r.pause), maxProbePause)
	r.waiting, r.probedFree = r.pause, free
	return false
}

// probe writes, syncs and removes a small file.
func (d *Disk) probe() error {
	name := path.Join(d.dir, probeFile)
	err := fsys.WriteFileAtomic(d.fs, name, make([]byte, probeSize), filePerm)
	if rerr := d.fs.Remove(name); err == nil && rerr != nil && !isNotExist(rerr) {
		err = rerr
	}
	return err
}

// keepReserve recreates the reserve file once there is enough free space.
func (d *Disk) keepReserve(now spaceCheck) {
	if now.least <= 0 || now.Free < now.Floor+2*reserveSize || now.Inodes.Free < now.Inodes.Floor() {
		return
	}
	name := path.Join(d.dir, reserveFile)
	if st, err := d.fs.Stat(name); err == nil && st.Size() == reserveSize {
		return
	}
	// Write real bytes, because a sparse file reserves no space.
	if err := fsys.WriteFileAtomic(d.fs, name, make([]byte, reserveSize), filePerm); err != nil {
		d.out.Debug("failed to create the file that reserves disk space for emergencies", "file", name, "err", err)
	}
}

// releaseReserveForStartup deletes the reserve file if startup would otherwise lack space.
func (d *Disk) releaseReserveForStartup() error {
	free, _, unknown := d.fs.Free(d.dir)
	if inodes := d.countInodes(); unknown != nil || free >= reserveSize && inodes.Free >= inodes.Floor()/2 {
		return nil //nolint:nilerr // keep the reserve if the free space is unknown
	}
	err := d.fs.Remove(path.Join(d.dir, reserveFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		d.out.Warn("disk is full and has no reserve file to delete for space; startup may fail", "dir", d.dir, "free_bytes", free)
		return nil
	case err == nil:
		d.out.Warn("disk is full; deleting the preallocated reserve file to make space for startup", "dir", d.dir, "free_bytes", free, "reserve_bytes", reserveSize)
	}
	return err
}
