package dir_test

import (
	"errors"
	"io"
	"io/fs"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

// slowDisk transfers 50 kB/s. With cached, writes return at once, and the sync transfers them.
type slowDisk struct {
	fsys.FS
	cached bool
}

func (d slowDisk) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &slowFile{File: f, cached: d.cached}, nil
}

type slowFile struct {
	fsys.File
	cached bool
	dirty  int
}

func transfer(bytes int) { time.Sleep(time.Duration(bytes) * time.Second / 50_000) }

func (f *slowFile) Write(p []byte) (int, error) {
	if f.cached {
		f.dirty += len(p)
	} else {
		transfer(len(p))
	}
	return f.File.Write(p)
}

func (f *slowFile) Sync() error {
	transfer(f.dirty)
	return f.File.Sync()
}

func (f *slowFile) ReadAt(p []byte, off int64) (int, error) {
	transfer(len(p))
	return f.File.ReadAt(p, off)
}

// Each transfer takes 80 s.
func TestTransfersOutlastTheirTimeoutsOnASlowDisk(t *testing.T) {
	for name, cached := range map[string]bool{"slow writes": false, "slow sync": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := remote.WithRetry(open(t, slowDisk{mem.New(), cached}, "/bucket"), remote.RetryOptions{})
				ctx, cancel := remote.WithPatience(t.Context(), 10*time.Second, errors.New("stalled"))
				defer cancel()
				content := make([]byte, 4_000_000)
				_, err := b.Put(ctx, "k", remote.BytesBody(content), remote.PutOptions{})
				must(t, err)
				_, err = b.ReadAt(ctx, "k", content, 0)
				must(t, err)
				body, _, err := b.Get(ctx, "k", remote.Range{})
				must(t, err)
				defer body.Close()
				_, err = io.ReadFull(body, content)
				must(t, errors.Join(err, ctx.Err()))
			})
		})
	}
}
