package dir

// The root is a path that someone typed, so it can have the files of other programs.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	claim      = "cluster/claim"
	tempPrefix = "strandline-"
)

// ErrNotBucket means that the root exists, but has never been opened as a bucket.
var ErrNotBucket = errors.New("the directory is not a bucket: check the path, and that its disk is mounted")

// checkRoot rejects a root that has no bucket, unless the options allow creating one there.
func (b *Bucket) checkRoot(o Options) error {
	switch {
	case (o.Existing || o.Unchanged) && b.lacks(b.root):
		return fmt.Errorf("%w: directory %s is missing", remote.ErrNoBucket, b.root)
	case o.Unchanged && b.lacks(b.objects()):
		return fmt.Errorf("open %s: %w", b, ErrNotBucket)
	case o.Dedicated && b.lacks(b.file(claim)):
		if name, _ := b.foreign(); name != "" { // createDirs reports a root that cannot be used
			return fmt.Errorf("%s is neither empty nor a bucket (it has %s): choose an empty or new directory", b, name)
		}
	}
	return nil
}

func (b *Bucket) lacks(name string) bool {
	_, err := b.fs.Stat(name)
	return errors.Is(err, fs.ErrNotExist) || isNotDir(err)
}

// foreign returns an entry of the root that is not the bucket's, or "". It ignores those that file systems add.
func (b *Bucket) foreign() (string, error) {
	entries, err := b.fs.ReadDir(b.root)
	for _, e := range entries {
		switch name := e.Name(); {
		case name == "objects", name == "lost+found", strings.HasPrefix(name, "."):
		case name != "tmp" && name != "locks", b.lacks(b.objects()):
			return name, nil
		}
	}
	return "", err
}

// createDirs does nothing after it has succeeded, so that a bucket whose disk is unmounted later stays missing.
func (b *Bucket) createDirs() error {
	if b.created.Load() {
		return nil
	}
	for _, dir := range []string{b.objects(), b.temps(), b.root + "/locks"} {
		if err := fsys.MkdirAllSync(b.fs, dir, 0o755); err != nil {
			return err
		}
	}
	b.created.Store(true)
	return nil
}

// isTemp reports whether a bucket wrote an entry of tmp/. Releases up to 0.4.0 used no prefix, and their names
// look like any MD5 sum, so those count only if the root has nothing else.
func (b *Bucket) isTemp(e fs.DirEntry) bool {
	name, prefixed := strings.CutPrefix(e.Name(), tempPrefix)
	if e.IsDir() || len(name) != 32 || strings.Trim(name, "0123456789abcdef") != "" {
		return false
	}
	if prefixed {
		return true
	}
	other, err := b.foreign()
	return other == "" && err == nil
}

// checkNotDownloaded rejects a directory that holds the plain objects of an S3 bucket, whether in the root
// or under objects/. It would otherwise look empty or corrupt. One file without a trailer can be damage,
// so that takes the claim and every snapshot.
func (b *Bucket) checkNotDownloaded() error {
	const snapshots = "cluster/snapshot"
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
