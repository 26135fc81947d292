package dir

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/strandline-io/strandline/tiers/remote"
)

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
