package trash

// A deleted topic must not fill a disk while its upload waits, so a node that is short of space abandons its replicas.
// The bucket or the database may be the obstacle, so that needs neither. A marker file keeps the replica offline from
// then on: an empty log would pass for a complete one. Another replica takes over, or the restore reports a gap.

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	// uploadGrace is how long an upload may take on a low disk, from the deletion or the node's start.
	uploadGrace = 30 * time.Second

	abandonedMarker = "abandoned"
)

// ErrAbandoned is why the replica of a deleted topic is offline for good.
var ErrAbandoned = errors.New("the files of the deleted topic were removed, because the disk was nearly full")

// Abandons reports whether this node must now remove its replicas of a topic.
func (b *Bin) Abandons(id tiers.TopicID) bool {
	if b == nil || !b.Uploading(id) || !b.o.DiskLow() {
		return false
	}
	t, _ := b.host.Catalog().TopicByID(id)
	d := t.Deletion()
	return min(b.o.Now().Sub(b.started), b.o.Clock.Later(b.o.Now()).Sub(time.UnixMilli(d.At))) > uploadGrace &&
		!b.held(d.Name, t.Configs)
}

// BeforeOpen removes the files of a closed replica that is abandoned, and then returns ErrAbandoned.
func (b *Bin) BeforeOpen(id tiers.PartitionID, d partition.Deps) error {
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
	return ErrAbandoned
}

func markAbandoned(d partition.Deps) error {
	f, err := d.FS.OpenFile(d.Dir+"/"+abandonedMarker, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), d.FS.SyncDir(d.Dir))
}
