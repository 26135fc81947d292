package local

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// A disk without room refuses appends to all of its logs at once, before there is
// no room left for what must go on: checkpoints, the control plane, and the
// deletions that make room. Reads, copies and deletions go on. It takes appends
// again by itself.

// ErrFull is why a log takes no records now, in the chain of an error of kind
// StorageFailed. Nothing was changed.
var ErrFull = errors.New("the disk is full")

const (
	reserveFile = "reserve" // room for a start on a disk that others have filled
	probeFile   = "probe"   // written to see whether the disk takes writes
	reserveSize = 4 << 20
	probeSize   = 4 << 10

	// maxProbePause is how many looks at the disk may pass between two probes.
	maxProbePause = 32
)

// Room is what is known of the free space of a disk, in bytes.
type Room struct {
	Free, Total int64 // zero until the first look
	Floor       int64 // appends are refused below it
	Full        error // why appends are refused now, nil while they are not
}

// room is the disk's own picture. mu is never held while the disk is asked: one
// that hangs must not hang those who only want to know how it is.
type room struct {
	full  atomic.Pointer[error] // read by the logs with every append
	spare atomic.Int64          // what appends may take until the next look is due

	look    sync.Mutex // held by who looks at the disk, however long that takes
	failed  bool       // the last look at the free space failed: told once
	pause   int        // looks between two probes
	waiting int        // looks until the next probe

	mu       sync.Mutex
	least    int64 // what KeepFree was given
	seen     Room
	giveWay  func() (freed bool) // what Neighbour was given
	refused  uint64              // writes that failed for want of room, whatever the free space says
	forgiven uint64              // of those, the ones that a probe has made good
}

// KeepFree has the disk refuse appends while fewer than floor bytes of it are
// free, but never more than a twentieth of it, and keep a small file in reserve
// that is given up when there is no room to start. 0 only reacts to writes that
// fail.
func (d *Disk) KeepFree(floor int64) {
	d.room.mu.Lock()
	d.room.least = floor
	d.room.mu.Unlock()
	d.CheckRoom()
}

// Neighbour names somebody whose files on this disk can be done without. giveWay
// removes some if the disk runs short, and reports whether it has. It is called with
// every look at the disk, and before an append fails for want of room.
func (d *Disk) Neighbour(giveWay func() (freed bool)) {
	d.room.mu.Lock()
	defer d.room.mu.Unlock()
	d.room.giveWay = giveWay
}

// gaveWay has the neighbour make room, and reports whether it could.
func (d *Disk) gaveWay() bool {
	d.room.mu.Lock()
	giveWay := d.room.giveWay
	d.room.mu.Unlock()
	return giveWay != nil && giveWay()
}

// Room returns what the last look at the disk has shown.
func (d *Disk) Room() Room {
	d.room.mu.Lock()
	defer d.room.mu.Unlock()
	return d.room.seen
}

// Full is why the disk takes no records now, nil while it does.
func (d *Disk) Full() error {
	if err := d.room.full.Load(); err != nil {
		return *err
	}
	return nil
}

// take counts bytes that an append is about to use against what was free at the last
// look, and looks again once that is used up: a second is long for a fast producer.
// It returns why the disk takes no records, if that is so by now.
func (d *Disk) take(n int64) error {
	if d.room.spare.Add(-n) < 0 {
		d.CheckRoom()
		d.room.spare.Add(-n)
		if err := d.Failed(); err != nil {
			return err
		}
	}
	return d.Full()
}

// CheckRoom looks whether the folder is still there, and at the free space, and shuts
// or opens the disk to appends. It is
// to be called regularly. After a write that failed for want of room a small
// file must be written and synced first, with growing pauses: a quota or a lack
// of inodes does not show in the free space.
func (d *Disk) CheckRoom() {
	r := &d.room
	r.look.Lock()
	defer r.look.Unlock()
	d.checkPlace()
	d.gaveWay()
	now := d.measure()
	switch {
	case now.known && now.Free < now.Floor:
		r.mu.Lock()
		defer r.mu.Unlock()
		d.shut(fmt.Errorf("%w: %d bytes are free and %d are reserved (disk.min_free_bytes); free disk space and writes resume automatically", ErrFull, now.Free, now.Floor))
	case now.Full == nil:
		d.keepReserve(now)
	case now.known && now.Free < now.Floor+now.Floor/4: // not to go to and fro at the border
	case now.refused > now.forgiven && !d.takesWrites():
	default:
		d.reopen(now)
	}
}

// look is the picture of one moment.
type look struct {
	Room
	known             bool // the free space is
	least             int64
	refused, forgiven uint64
}

// measure asks for the free space.
func (d *Disk) measure() look {
	r := &d.room
	free, total, err := d.fs.Free(d.dir)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !r.failed {
		d.out.Warn("failed to read free disk space", "dir", d.dir, "err", err)
	}
	r.failed = err != nil
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen.Free, r.seen.Total, r.seen.Floor = free, total, min(r.least, total/20)
	if spare := int64(math.MaxInt64); err != nil || r.seen.Floor <= 0 {
		r.spare.Store(spare)
	} else { // near the floor not every append is worth a look
		r.spare.Store(max(free-r.seen.Floor, r.seen.Floor/16))
	}
	return look{r.seen, err == nil, r.least, r.refused, r.forgiven}
}

// reopen takes records again, unless a write was refused after now.
func (d *Disk) reopen(now look) {
	r := &d.room
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refused != now.refused {
		return
	}
	r.forgiven, r.pause, r.waiting = r.refused, 0, 0
	r.seen.Full = nil
	r.full.Store(nil)
	d.out.Info("disk space is available again; accepting writes", "dir", d.dir, "free", now.Free)
}

// wantsRoom reports whether a write failed for want of room.
func wantsRoom(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// noRoom notes a write that failed, if it did for want of room.
func (d *Disk) noRoom(err error) {
	if !wantsRoom(err) {
		return
	}
	r := &d.room
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refused++
	d.shut(fmt.Errorf("%w: a write failed (%w); free disk space and writes resume automatically", ErrFull, err))
}

// ForDeletion runs a write that deletions wait for. A disk without room has some in
// reserve for that: the write is tried again in its place. The reserve is made again
// once there is plenty.
func (d *Disk) ForDeletion(write func() error) error {
	err := write()
	if err != nil && d.spendReserve(err) {
		err = write()
	}
	return err
}

// spendReserve removes the reserve if that can help a write that failed.
func (d *Disk) spendReserve(err error) bool {
	if !wantsRoom(err) {
		return false
	}
	d.noRoom(err) // appends must not take what the reserve leaves
	if d.fs.Remove(path.Join(d.dir, reserveFile)) != nil {
		return false
	}
	d.out.Warn("disk is full; releasing the reserve file so that deletions can proceed", "dir", d.dir, "reserve", reserveSize)
	return true
}

// shut refuses appends. The caller holds mu.
func (d *Disk) shut(why error) {
	r := &d.room
	first := r.seen.Full == nil
	r.seen.Full = tiers.E(tiers.StorageFailed, "append", d.dir, "%w", why)
	full := r.seen.Full // of its own: whoever has loaded it reads it without the lock
	r.full.Store(&full)
	if first {
		d.out.Error("disk is full; its partitions are read-only until space is freed", "dir", d.dir, "err", why)
	}
}

// takesWrites tries a write, if it is time for one. The caller looks at the disk.
func (d *Disk) takesWrites() bool {
	r := &d.room
	if r.waiting > 0 {
		r.waiting--
		return false
	}
	if d.probe() == nil {
		return true
	}
	r.pause = min(max(1, 2*r.pause), maxProbePause)
	r.waiting = r.pause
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

// keepReserve makes the reserve again, once there is plenty of room.
func (d *Disk) keepReserve(now look) {
	if now.least <= 0 || now.Free < now.Floor+2*reserveSize {
		return
	}
	name := path.Join(d.dir, reserveFile)
	if st, err := d.fs.Stat(name); err == nil && st.Size() == reserveSize {
		return
	}
	// Bytes and not only a size: a sparse file would hold nothing in reserve.
	if err := fsys.WriteFileAtomic(d.fs, name, make([]byte, reserveSize), filePerm); err != nil {
		d.out.Debug("failed to create the reserve file", "file", name, "err", err)
	}
}

// giveReserve removes the reserve if there is no other room to start with.
func (d *Disk) giveReserve() error {
	free, _, unknown := d.fs.Free(d.dir)
	if unknown != nil || free >= reserveSize {
		return nil //nolint:nilerr // without a number the reserve stays
	}
	err := d.fs.Remove(path.Join(d.dir, reserveFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		d.out.Warn("disk is full and has no reserve file; startup may fail", "dir", d.dir, "free", free)
		return nil
	case err == nil:
		d.out.Warn("disk is full; releasing the reserve file for startup", "dir", d.dir, "free", free, "reserve", reserveSize)
	}
	return err
}
