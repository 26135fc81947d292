package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
)

// spool holds an object between its download and its upload.
type spool interface {
	io.ReaderAt
	io.WriterAt
}

// buffer is a spool in memory, for consecutive writes from position 0.
type buffer []byte

func (b *buffer) WriteAt(p []byte, off int64) (int, error) {
	*b = append((*b)[:off], p...)
	return len(p), nil
}

func (b *buffer) ReadAt(p []byte, off int64) (int, error) { return bytes.NewReader(*b).ReadAt(p, off) }

// newSpool waits until the budget has room for an object.
func (t *transfer) newSpool(ctx context.Context, e *entry) (_ spool, release func(), _ error) {
	if e.Size <= inMemory || decoded(e.Key) {
		n := min(e.Size, memoryBudget)
		if err := t.memory.Acquire(ctx, n); err != nil {
			return nil, nil, err
		}
		return new(make(buffer, 0, e.Size)), func() { t.memory.Release(n) }, nil
	}
	n := min(e.Size, fileBudget)
	if err := t.files.Acquire(ctx, n); err != nil {
		return nil, nil, err
	}
	f, err := os.CreateTemp("", "strandline-copy-")
	if err != nil {
		t.files.Release(n)
		return nil, nil, fmt.Errorf("%w; set TMPDIR to a directory with room for the largest segment", err)
	}
	_ = os.Remove(f.Name()) // so that a killed process leaves no records behind; Windows needs it closed
	return f, func() {
		_, _ = f.Close(), os.Remove(f.Name())
		t.files.Release(n)
	}, nil
}

// discard is a spool for an object that is only verified.
type discard struct{}

func (discard) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (discard) ReadAt([]byte, int64) (int, error)      { return 0, io.EOF }
