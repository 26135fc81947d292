package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/fsys"
)

const (
	// probePrefix starts the names of temporary test files.
	probePrefix = ".strandline-doctor-"

	// Thresholds for free space, in bytes and as a fraction of the disk.
	lowSpace  = 5 << 30
	noSpace   = 256 << 20
	lowParts  = 10
	fullParts = 20      // a node keeps at most this part of a disk free
	lowInodes = 100_000 // a segment takes four

	cacheSubdir = "cache" // in the data directory, unless cache.dir names another

	syncTime  = 5 * time.Second // at most, for each size
	syncSpace = 128 << 20       // free space that the test needs; it writes about a tenth of that
	syncCount = 200             // maximum writes of each size, unless Options.Syncs is set
)

// dataDir checks the data directory and its disk.
func (e *checker) dataDir(ctx context.Context) []Check {
	dir := path.Clean(e.c.DataDir)
	if e.c.DataDir == "" || !path.IsAbs(dir) {
		return []Check{skip("data_dir", "data_dir is not set")} // the config check reports the remedy
	}
	st, err := e.fs.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		above := e.existing(dir)
		return append([]Check{ok("data_dir", "%s does not exist yet: the first start creates it", dir)}, e.disk(ctx, above)...)
	case err != nil:
		return []Check{ok("data_dir", "%v", err).fail("let the user that runs the node read and write %s", dir)}
	case !st.IsDir():
		return []Check{ok("data_dir", "%s is not a directory", dir).fail("set data_dir to a directory")}
	}
	e.running = lockHolder(path.Join(dir, ".lock"))
	return append([]Check{e.contents(dir, st)}, e.disk(ctx, dir)...)
}

// existing returns the closest existing ancestor of dir.
func (e *checker) existing(dir string) string {
	for dir != "/" {
		dir = path.Dir(dir)
		if _, err := e.fs.Stat(dir); err == nil {
			break
		}
	}
	return dir
}

// contents checks the files in the data directory without locking it.
func (e *checker) contents(dir string, st fs.FileInfo) Check {
	entries, err := e.fs.ReadDir(dir)
	if err != nil {
		return ok("data_dir", "%v", err).fail("let the user that runs the node read %s", dir)
	}
	partitions, control := 0, false
	for _, d := range entries {
		control = control || d.Name() == gateway.ControlFile
		if gateway.OfPartition(d) {
			partitions++
		}
	}
	c := ok("data_dir", "%s: %s, %s", dir, human.Count(partitions, "partition"), e.running)
	foreign := gateway.Foreign(entries)
	switch {
	case foreign != "":
		c.Found = fmt.Sprintf("%s contains %s and no Strandline data", dir, foreign)
		return c.fail("choose an empty data_dir: this one may belong to another program")
	case e.c.Control != "": // see the cluster.node check
	case gateway.IsMember(e.fs, dir):
		return c.fail("set the control setting to the cluster's PostgreSQL URL: this data directory belongs to a node of a cluster")
	case !control && partitions > 0:
		c.Found = fmt.Sprintf("%s has %d partition %s and no %s", dir, partitions, human.Plural(partitions, "directory", "directories"), gateway.ControlFile)
		return c.fail("run `strandline recover` to recreate the control database from the bucket and keep the " +
			"local records; without a bucket, recover the file from this disk, not from a backup")
	case !control:
		c.Found = fmt.Sprintf("%s is empty, %s", dir, e.running)
	}
	if st.Mode().Perm()&0o002 != 0 {
		c.Found += fmt.Sprintf(", every user may write to it (mode %04o)", st.Mode().Perm())
		return c.warn("run chmod o-w %s: any local user can modify records", dir)
	}
	return c
}

// disk checks the disk of a directory.
func (e *checker) disk(ctx context.Context, dir string) []Check {
	checks := []Check{evaluateFileSystem(fileSystem(dir))}
	free, total, err := e.fs.Free(dir)
	if err != nil {
		checks = append(checks, skip("disk.space", "%v", err))
	} else {
		checks = append(checks, evaluateSpace(free, total))
	}
	if left, known := freeInodes(dir); known {
		checks = append(checks, evaluateInodes(left))
	}
	checks = append(checks, e.cacheDisk(path.Clean(e.c.DataDir))...)
	if err == nil && free < syncSpace {
		return append(checks, skip("disk.sync", "the test would use up space that a running node needs"))
	}
	small, large, err := e.syncs(ctx, dir)
	if err != nil {
		return append(checks, syncFailed(dir, err))
	}
	return append(checks, evaluateSyncs(small, large))
}

// cacheDisk checks that the disk has space for the configured cache.
func (e *checker) cacheDisk(dataDir string) []Check {
	want := e.c.CacheDiskBytes
	if want == 0 {
		return nil
	}
	dir := e.c.CacheDir
	if dir == "" {
		dir = path.Join(dataDir, cacheSubdir)
	}
	if _, err := e.fs.Stat(dir); err != nil {
		dir = e.existing(dir)
	}
	free, _, err := e.fs.Free(dir)
	if err != nil {
		return []Check{skip("cache.disk", "%v", err)}
	}
	return []Check{evaluateCacheDisk(free, want, e.c.CacheDir == "")}
}

func evaluateCacheDisk(free, want int64, shared bool) Check {
	c := ok("cache.disk", "cache.disk_bytes = %s, %s free", human.FormatSize(want), human.FormatSize(free))
	c.Values = map[string]float64{"free_bytes": float64(free), "wanted_bytes": float64(want)}
	switch {
	case want > free:
		return c.warn("the cache does not fit in the free disk space: lower cache.disk_bytes, unless the cache's existing files account for the difference")
	case shared && free-want < lowSpace:
		return c.warn("the cache may leave the data directory less than %s: lower cache.disk_bytes, or put cache.dir on another disk", human.FormatSize(lowSpace))
	}
	return c
}

// evaluateFileSystem warns about file systems with weak durability.
func evaluateFileSystem(name string) Check {
	c := ok("disk.filesystem", "%s", name)
	switch name {
	case "":
		return skip("disk.filesystem", "the file system type cannot be determined on this platform")
	case "nfs", "smb", "cifs", "9p", "ceph", "afs":
		return c.warn("use a local disk: on a network file system, locks and fsync depend on the server, and an outage stops every partition")
	case "tmpfs", "ramfs":
		return c.warn("use a disk: this file system is in memory, so a reboot loses records that were not uploaded")
	case "overlay":
		return c.warn("mount a volume: the container's writable layer is deleted with the container")
	case "fuse":
		return c.warn("use a local disk: fsync durability depends on the FUSE driver")
	}
	return c
}

func evaluateSpace(free, total int64) Check {
	c := ok("disk.space", "%s free of %s", human.FormatSize(free), human.FormatSize(total))
	c.Values = map[string]float64{"free_bytes": float64(free), "total_bytes": float64(total)}
	switch {
	case free < min(noSpace, total/fullParts):
		return c.fail("free disk space: produce requests are rejected when the disk is full")
	case free < lowSpace, free < total/lowParts:
		return c.warn("free disk space, or lower local.retention.*: uploaded segments are evicted early, " +
			"and produce requests are rejected if other data fills the disk")
	}
	return c
}

func evaluateInodes(free uint64) Check {
	c := ok("disk.inodes", "%d free inodes", free)
	c.Values = map[string]float64{"free": float64(free)}
	if free < lowInodes {
		return c.warn("a segment takes four files: use larger segments (segment.bytes), or a file system with more inodes")
	}
	return c
}

// syncs times appends of 4 KiB and 64 KiB, each followed by fdatasync like an acknowledged batch.
func (e *checker) syncs(ctx context.Context, dir string) (small, large []time.Duration, err error) {
	e.removeProbes(dir)
	name := path.Join(dir, probePrefix+rand.Text())
	f, err := e.fs.OpenFile(name, fsys.WriteOnly|fsys.Create|fsys.Exclusive, 0o600)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		cerr := f.Close()
		if rerr := e.fs.Remove(name); !errors.Is(rerr, fs.ErrNotExist) {
			cerr = errors.Join(cerr, rerr)
		}
		err = errors.Join(err, cerr)
	}()
	if small, err = e.appends(ctx, f, make([]byte, 4<<10)); err != nil {
		return nil, nil, err
	}
	large, err = e.appends(ctx, f, make([]byte, 64<<10))
	return small, large, err
}

// removeProbes removes test files left by a doctor run that was killed.
func (e *checker) removeProbes(dir string) {
	entries, err := e.fs.ReadDir(dir)
	if err != nil {
		return // creating the test file reports the error
	}
	for _, d := range entries {
		if strings.HasPrefix(d.Name(), probePrefix) {
			_ = e.fs.Remove(path.Join(dir, d.Name())) // a concurrent run may remove it first
		}
	}
}

func (e *checker) appends(ctx context.Context, f fsys.File, b []byte) ([]time.Duration, error) {
	var took []time.Duration
	for begin := time.Now(); len(took) < e.syncsEach && time.Since(begin) < syncTime; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		began := time.Now()
		if _, err := f.Write(b); err != nil {
			return nil, err
		}
		if err := f.SyncData(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}

func syncFailed(dir string, err error) Check {
	c := ok("disk.sync", "%v", err)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return skip("disk.sync", "interrupted")
	case errors.Is(err, fs.ErrPermission), isReadOnly(err):
		return c.fail("let the user that runs the node write to %s", dir)
	case isFull(err):
		return c.fail("free disk space")
	}
	return c.fail("check the kernel's log (dmesg) and the disk's health")
}

// evaluateSyncs evaluates the fsync latency.
func evaluateSyncs(small, large []time.Duration) Check {
	s50, s99 := quantile(small, 50), quantile(small, 99)
	l50, l99 := quantile(large, 50), quantile(large, 99)
	c := ok("disk.sync", "write and fdatasync of 4 KiB: p50 %s, p99 %s; of 64 KiB: p50 %s, p99 %s", round(s50), round(s99), round(l50), round(l99))
	c.Values = map[string]float64{
		"sync_4k_p50_ms": millis(s50), "sync_4k_p99_ms": millis(s99), "sync_64k_p50_ms": millis(l50), "sync_64k_p99_ms": millis(l99),
	}
	switch {
	case s50 < 8*time.Microsecond:
		return c.warn("fsync is implausibly fast: check for a volatile write cache, which can lose acknowledged records in a power failure")
	case l99 > 100*time.Millisecond:
		return c.warn("use a faster or dedicated disk: with strandline.ack=fsync, producers wait this long; " +
			"strandline.ack=interval avoids the wait, but a power failure may lose the last second of records")
	case l99 > 20*time.Millisecond:
		return c.warn("with strandline.ack=fsync, this fsync time adds to produce latency: consider a faster disk")
	}
	return c
}

// quantile returns the q-th percentile of all.
func quantile(all []time.Duration, q int) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	return sorted[(len(sorted)*q+99)/100-1]
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// round rounds a duration for display.
func round(d time.Duration) time.Duration {
	if d < time.Millisecond {
		return d.Round(time.Microsecond)
	}
	return d.Round(10 * time.Microsecond)
}
