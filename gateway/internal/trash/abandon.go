package trash

// A deleted topic must not fill a disk while its upload waits, so a node that is short of space abandons its replicas.
// The bucket or the database may be the obstacle, so that needs neither. A marker file keeps the replica offline from
// then on: an empty log would pass for a complete one. Another replica takes over, or the restore reports a gap.
// An object-first partition has all of its records in the bucket, so it opens again once the disk has room.

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	// uploadGrace is how long an upload may take on a low disk, from the deletion or the node's start.
	uploadGrace = 30 * time.Second

	abandonedMarker = "abandoned"
)

// ErrAbandoned is why the replica of a deleted topic is offline.
var ErrAbandoned = errors.New("the files of the deleted topic were removed, because the disk was nearly full")

// OnlyCached reports whether the bucket has all the records of a partition in this phase.
func OnlyCached(p seal.Phase) bool { return p == seal.Phase2 || p == seal.Native }

// Abandons reports whether this node must now remove its replicas of a topic.
func (b *Bin) Abandons(id tiers.TopicID) bool {
	if b == nil || !b.Uploading(id) || !b.o.DiskLow() {
		return false
	}
	t, _ := b.host.Catalog().TopicByID(id)
	d := t.Deletion()
	waited := min(b.o.Now().Sub(b.started), b.o.Clock.Later(b.o.Now()).Sub(time.UnixMilli(d.At)))
	return waited > uploadGrace && !b.held(d.Name, t.Configs) && !b.host.Suspended() && !b.storedHolds()[d.Name]
}

type heldNames struct {
	read  time.Time
	names map[string]bool
}

// storedHolds returns the topics that are held in the control database, which is ahead of the catalog while the
// bucket is down. All replicas share one reading per second, and the last one stands while the database is down.
func (b *Bin) storedHolds() map[string]bool {
	last := *cmp.Or(b.heldNames.Load(), &heldNames{})
	if time.Since(last.read) < time.Second {
		return last.names
	}
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	if topics, err := b.o.Store.Topics(ctx); err == nil {
		last.names = map[string]bool{}
		for _, t := range topics {
			last.names[t.Name] = b.holds(t.Configs)
		}
	}
	last.read = time.Now()
	b.heldNames.Store(&last)
	return last.names
}

// BeforeOpen removes the files of a closed replica that is abandoned. It returns ErrAbandoned if that must not open.
func (b *Bin) BeforeOpen(replica partition.Identity, d partition.Deps) error {
	id := replica.ID
	if b == nil || !b.Uploading(id.Topic) {
		return nil
	}
	files, err := d.FS.ReadDir(d.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	isMarker := func(f fs.DirEntry) bool { return f.Name() == abandonedMarker }
	if err != nil || !slices.ContainsFunc(files, isMarker) && !b.Abandons(id.Topic) {
		return err
	}
	if files = slices.DeleteFunc(files, isMarker); len(files) > 0 {
		d.Log.Warn("removing the replica of a deleted topic before its upload has finished, because the disk is nearly full")
	}
	if err := d.Disk.ForDeletion(func() error { return markAbandoned(d) }); err != nil {
		return err
	}
	for _, f := range files {
		if err := d.FS.RemoveAll(d.Dir + "/" + f.Name()); err != nil {
			return err
		}
	}
	if err := d.Disk.Forget(id); err != nil {
		return err
	}
	if OnlyCached(replica.Seal.Phase) && !b.o.DiskLow() {
		if err := d.FS.SyncDir(d.Dir); err != nil {
			return err
		}
		return d.FS.Remove(d.Dir + "/" + abandonedMarker)
	}
	return ErrAbandoned
}

func markAbandoned(d partition.Deps) error {
	f, err := d.FS.OpenFile(d.Dir+"/"+abandonedMarker, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), d.FS.SyncDir(d.Dir))
}
