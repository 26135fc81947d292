package local

// A dropped segment is renamed, and deleted once its readers have finished. If that fails, its records would stay on
// the disk until the log is opened again, and an erase request would wait for as long.

import (
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// unlink deletes an obsolete file. After a failure, it queues one with records for retryDeletions, even if that is
// missing, because the data directory may be absent.
func (f *file) unlink(name string) error {
	err := f.fs.Remove(name)
	if _, suffix, _ := parseName(path.Base(name)); err != nil && strings.HasPrefix(suffix, logSuffix+".") {
		f.cache.queueDeletion(f)
	}
	if isNotExist(err) {
		return nil
	}
	return err
}

func (c *handles) queueDeletion(f *file) {
	c.undeletedMu.Lock()
	defer c.undeletedMu.Unlock()
	c.undeleted = append(c.undeleted, f)
}

// retryDeletions deletes the queued files. A deletion counts only if the data directory was in place before and
// after it.
func (d *Disk) retryDeletions() {
	c := &d.files
	c.undeletedMu.Lock()
	queued := c.undeleted
	c.undeleted = nil
	c.undeletedMu.Unlock()
	for _, f := range queued {
		if !d.isInPlace() || removeIfThere(f.fs, f.path()) != nil || !d.isInPlace() {
			c.queueDeletion(f)
		}
	}
}

// CheckSegmentFiles fails if the log's directory has a segment that the log does not know, and would never delete.
func (l *Log) CheckSegmentFiles() error {
	const op = "list the segments of"
	list, err := l.o.FS.ReadDir(l.dir)
	if err != nil {
		return tiers.E(tiers.StorageFailed, op, l.place, "%w", err)
	}
	for _, e := range list {
		if base, suffix, _ := parseName(e.Name()); suffix == logSuffix && l.segs[l.current.floor(base)].base != base {
			return tiers.E(tiers.StorageFailed, op, l.place, "%s is not part of the log; restart the node, which "+
				"then examines it", path.Join(l.dir, e.Name()))
		}
	}
	return nil
}

// isInPlace reports whether the locked data directory is known to be at its path.
func (d *Disk) isInPlace() bool {
	lost, err := d.lock.Lost()
	return err == nil && !lost
}
