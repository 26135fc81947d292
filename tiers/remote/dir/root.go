package dir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers/remote"
)

// checkRoot rejects a root that has no bucket, unless the options allow creating one there.
func (b *Bucket) checkRoot(o Options) error {
	if !o.Existing && !o.Unchanged && !o.Dedicated {
		return nil
	}
	if _, err := b.fs.Stat(b.objects()); err == nil {
		return nil
	}
	entries, err := b.fs.ReadDir(b.root)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && (o.Existing || o.Unchanged):
		return fmt.Errorf("%w: directory %s is missing", remote.ErrNoBucket, b.root)
	case !missing && err != nil:
		return remote.Fail("open bucket", b.String(), err)
	case o.Unchanged:
		return fmt.Errorf("%w: directory %s is not a bucket: check the path, and that its disk is mounted",
			remote.ErrNoBucket, b.root)
	}
	for _, e := range entries {
		if name := e.Name(); o.Dedicated && name != "lost+found" && !strings.HasPrefix(name, ".") {
			return fmt.Errorf("%s is neither empty nor a bucket (it has %s): choose an empty or new directory", b, name)
		}
	}
	return nil
}

// checkNotDownloaded rejects a directory that holds the plain objects of an S3 bucket, whether in the root
// or under objects/. It would otherwise look empty or corrupt. One file without a trailer can be damage,
// so that takes the claim and every snapshot.
func (b *Bucket) checkNotDownloaded() error {
	const claim, snapshots = "cluster/claim", "cluster/snapshot"
	keys, plain := []string{claim}, 0
	entries, _ := b.fs.ReadDir(b.file(snapshots)) // the first real read reports an error
	for _, e := range entries {
		keys = append(keys, path.Join(snapshots, e.Name()))
	}
	for _, key := range keys {
		_, err := b.Stat(context.Background(), key)
		if err == nil {
			return nil
		}
		if errors.Is(err, remote.ErrChecksum) {
			plain++
		}
	}
	if _, err := b.fs.Stat(path.Join(b.root, claim)); err != nil && plain < 2 {
		return nil // the root has no objects of its own
	}
	return fmt.Errorf("open bucket %s: the files were not written by a dir: bucket at this path, which keeps them "+
		"under objects/ with a trailer; if they were downloaded from S3, upload them to an S3 store such as MinIO "+
		"and use its s3:// URL; nothing was changed", b)
}
