package gateway

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// survivorTimeout keeps a database that does not answer from blocking a promotion.
const survivorTimeout = 2 * time.Minute

// readSurvivor reads the control database that a promotion in place replaces, and does not change it. url names a
// cluster's.
func readSurvivor(ctx context.Context, c Config, files fsys.FS, url string) *rebuild.Survivor {
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	s := new(rebuild.Survivor)
	if c.Control != "" {
		s.State, s.Err = dumpPostgres(ctx, url)
		return s
	}
	s.State, s.Err = dumpControlFile(ctx, files, c.DataDir)
	s.LocalEnd = func(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) tiers.Offset {
		return local.IntactEnd(files, broker.PartitionDir(c.DataDir, id), gen, from)
	}
	return s
}

func dumpPostgres(ctx context.Context, url string) (control.State, error) {
	if url == "" {
		return control.State{}, errors.New("--previous-control does not name it")
	}
	store, initialized, err := postgres.Inspect(ctx, url)
	if err != nil {
		return control.State{}, err
	}
	defer func() { _ = store.Close() }() // it was only read
	if !initialized {
		return control.State{}, errors.New("it is empty")
	}
	return store.Dump(ctx)
}

func dumpControlFile(ctx context.Context, files fsys.FS, dir string) (control.State, error) {
	store, err := openControlCopy(files, dir)
	if err != nil {
		return control.State{}, err
	}
	defer func() { _ = store.Close() }() // it is a copy
	return store.Dump(ctx)
}

// findRollback returns why a start would find the bucket older than the control database in dir, or "". A database
// that is unusable, or too large to copy, must not block its own rebuild, so only the bucket's errors are returned.
func findRollback(ctx context.Context, b remote.Bucket, files fsys.FS, dir string) (string, error) {
	const maxSize = 256 << 20
	if info, _ := files.Stat(dir + "/" + ControlFile); info == nil || info.Size() > maxSize {
		return "", nil
	}
	var why string
	store, err := openControlCopy(files, dir)
	if err == nil {
		defer func() { _ = store.Close() }()    // it is a copy
		last, _ := store.LastSnapshot(ctx)      // no bucket is behind 0
		held, _, _ := control.ReadClaim(ctx, b) // an unreadable claim gets the closer check
		_, why, err = control.AgesOf(ctx, b, store, last, !held.Released)
	}
	if tiers.KindOf(err) == tiers.RemoteUnavailable {
		return "", err
	}
	return why, nil
}

// openControlCopy opens a copy in memory, because SQLite writes to a database that it recovers or migrates.
func openControlCopy(files fsys.FS, dir string) (*sqlite.Store, error) {
	const copyPath = "/" + ControlFile
	memory := mem.New()
	for _, suffix := range []string{"", "-wal", "-logged"} {
		content, err := fsys.ReadFile(files, dir+"/"+ControlFile+suffix)
		if suffix != "" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = fsys.WriteFileAtomic(memory, copyPath+suffix, content, 0o600)
		}
		if err != nil {
			return nil, err
		}
	}
	return sqlite.Open(memory, copyPath, sqlite.Options{})
}
