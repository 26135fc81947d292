package local

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// maxInodeFloor is the most inodes that appends leave for checkpoints, evictions and the next start.
	maxInodeFloor = 1024
	// roomPatience is how long MakeRoom waits while the free space does not grow.
	roomPatience = 3 * time.Second
)

// Inodes counts the files that a file system can hold. It is zero if there is no known limit.
type Inodes struct{ Free, Total int64 }

// Floor returns the number of free inodes below which appends are rejected.
func (n Inodes) Floor() int64 { return min(n.Total/10, maxInodeFloor) }

// below ignores a count of 0, which some file systems always report. If it is true, a write fails.
func (n Inodes) below(limit int64) bool { return n.Free > 0 && n.Free < limit }

func (d *Disk) countInodes() (n Inodes) {
	if counter, ok := d.fs.(interface{ Inodes(string) (_, _ int64) }); ok {
		n.Free, n.Total = counter.Inodes(d.dir)
	}
	return n
}

// credibleInodes treats the limit as unknown if the file system has never reported a free inode, unless
// writes fail although there is space. The caller holds mu.
func (r *freeSpace) credibleInodes(n Inodes) Inodes {
	r.countsInodes = r.countsInodes || n.Free > 0
	failsWithSpace := r.failedWrites > r.failedWritesAtResume && r.seen.Free > r.seen.Resume()+reserveSize
	if r.countsInodes || failsWithSpace {
		return n
	}
	return Inodes{}
}

// RewriteLimit returns the size up to which segments should be combined into one temporary file, given
// the size that the topic allows.
func (r Room) RewriteLimit(allowed int64) int64 {
	if r.Total == 0 {
		return allowed
	}
	return min(allowed, max((r.Free-r.Floor)/2, r.Total/20))
}

// Wanted returns the bytes for which callers of MakeRoom are waiting.
func (d *Disk) Wanted() int64 { return d.freeSpace.wanted.Load() }

// MakeRoom waits until eviction has freed the space for a temporary file, and reports whether the file
// fits without stopping appends. It gives up once the free space stops growing.
func (d *Disk) MakeRoom(ctx context.Context, bytes int64) bool {
	d.freeSpace.wanted.Add(bytes)
	defer d.freeSpace.wanted.Add(-bytes)
	for most, grew := int64(0), time.Now(); ; {
		free, total, err := d.fs.Free(d.dir)
		if err != nil || total == 0 || free-d.Room().Floor >= bytes {
			return true
		}
		if free > most {
			most, grew = free, time.Now()
		}
		evicts := d.freeSpace.keep.Load() > 0
		if !evicts || bytes > total || time.Since(grew) > roomPatience || !pause.For(ctx, roomPatience/60) {
			return false
		}
	}
}
