package wasm

import (
	"errors"
	"os"
	"runtime"
	"slices"
	"sync"

	"github.com/tetratelabs/wazero/experimental"
)

// region is the maximum memory of an instance, reserved in advance so that growth never copies or
// fails.
type region struct {
	all   []byte // zeroed before each use
	size  int    // bytes in use by the instance
	made  int    // bytes that touch has faulted in
	full  bool   // the instance asked for more than all
	freed runtime.Cleanup
}

// Allocate returns the region itself. The engine calls it once.
func (l *region) Allocate(_, _ uint64) experimental.LinearMemory { return l }

// Reallocate returns the first size bytes.
func (l *region) Reallocate(size uint64) []byte {
	if size > uint64(len(l.all)) {
		l.full = true
		return nil
	}
	l.size = int(size)
	return l.all[:size]
}

// touch faults in the instance's pages, and calls check periodically.
func (l *region) touch(check func()) {
	for part := range slices.Chunk(l.all[min(l.made, l.size):l.size], 1<<20) {
		check()
		for range 2 { // the second time undoes the first
			for at := 0; at < len(part); at += os.Getpagesize() {
				part[at] ^= 1
			}
		}
		l.made += len(part)
	}
}

// Free does nothing. The instance releases the region, because the engine does not always call
// Free.
func (*region) Free() {}

// regions pools memory between instances, because page faults dominate the cost of a short pass. A
// region that stays unused between two garbage collections is unmapped.
type regions struct{ spare sync.Pool }

func (ls *regions) take(n int) (*region, error) {
	if l, _ := ls.spare.Get().(*region); l != nil {
		if len(l.all) == n {
			return l, nil
		}
		if err := l.free(); err != nil {
			return nil, err
		}
	}
	all, err := reserve(n)
	if err != nil {
		return nil, err
	}
	l := &region{all: all}
	l.freed = runtime.AddCleanup(l, func(all []byte) { _ = release(all) }, all)
	return l, nil
}

// cleared is the size up to which zeroing a region is cheaper than mapping a new one. It covers a Go
// module with the buffer for a batch, of which a pass that replaces records starts many instances.
const cleared = 8 << 20

// give releases a region whose first used bytes may be dirty.
func (ls *regions) give(l *region, used int) error {
	if used > cleared {
		return l.free()
	}
	clear(l.all[:used])
	l.full = false
	ls.spare.Put(l)
	return nil
}

func (l *region) free() error {
	if l.all == nil {
		return errors.New("internal error: a policy instance's memory was freed twice")
	}
	all := l.all
	l.freed.Stop()
	l.all = nil
	return release(all)
}
