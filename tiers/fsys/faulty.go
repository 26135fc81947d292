package fsys

import (
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
)

// Fault selects operations of a Faulty and how they fail. The zero value fails the first operation
// with io.ErrUnexpectedEOF.
type Fault struct {
	Kinds Kind   // OpAny if zero
	Name  string // part of the name, or of the new name; empty matches all

	Skip   int  // this many matching operations pass first
	Times  int  // then this many fail; 1 if zero
	Sticky bool // all later matching operations fail

	// Err is the error to return. If it is nil and Hold is set, the operation is only delayed.
	Err error
	// Short makes a failing write write this many bytes first: a torn write.
	Short int
	// Applied performs the operation and then returns Err.
	Applied bool
	// Hold blocks the operation until the channel is closed.
	Hold <-chan struct{}
	// Late performs the operation first, so that Hold delays only its result.
	Late bool
	// Reached receives the operation before it waits for Hold. The send blocks.
	Reached chan<- Op
}

// Faulty wraps an FS and fails, tears or blocks selected operations. It is safe for concurrent use.
type Faulty struct {
	under FS

	mu     sync.Mutex
	seq    int
	faults []*faultState
	log    []Op
}

type faultState struct {
	Fault
	seen, hit int
}

// NewFaulty wraps under. The result injects no faults until Add is called.
func NewFaulty(under FS) *Faulty { return &Faulty{under: under} }

// Add appends a fault to the schedule. The first matching fault applies to an operation. The
// returned function counts the fault's hits.
func (f *Faulty) Add(fault Fault) (hits func() int) {
	if fault.Err == nil && fault.Hold == nil {
		fault.Err = io.ErrUnexpectedEOF
	}
	if fault.Kinds == 0 {
		fault.Kinds = OpAny
	}
	if fault.Times == 0 {
		fault.Times = 1
	}
	s := &faultState{Fault: fault}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = append(f.faults, s)
	return func() int {
		f.mu.Lock()
		defer f.mu.Unlock()
		return s.hit
	}
}

// Clear removes all faults. Operations that are held stay held until their
// channel is closed.
func (f *Faulty) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = nil
}

// Ops returns the operations so far that are of the given kinds.
func (f *Faulty) Ops(kinds Kind) []Op {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []Op
	for _, op := range f.log {
		if op.Kind&kinds != 0 {
			out = append(out, op)
		}
	}
	return out
}

// Under returns the wrapped FS.
func (f *Faulty) Under() FS { return f.under }

// strike logs op and returns the fault that applies to it, if any.
func (f *Faulty) strike(op Op) (fault Fault, ok bool, numbered Op) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seq++
	op.Seq = f.seq
	f.log = append(f.log, op)
	for _, s := range f.faults {
		if s.Kinds&op.Kind == 0 || !strings.Contains(op.Name, s.Name) && !strings.Contains(op.NewName, s.Name) {
			continue
		}
		s.seen++
		if s.seen <= s.Skip || !s.Sticky && s.hit >= s.Times {
			continue
		}
		s.hit++
		return s.Fault, true, op
	}
	return Fault{}, false, op
}

// do runs act, applying the fault that matches op.
func (f *Faulty) do(op Op, act func() error) error {
	fault, ok, op := f.strike(op)
	if !ok {
		return act()
	}
	if fault.Late {
		err := act()
		fault.wait(op)
		return err
	}
	fault.wait(op)
	if fault.Err == nil {
		return act()
	}
	if fault.Applied {
		if err := act(); err != nil {
			return err
		}
	}
	return &fs.PathError{Op: op.Kind.String(), Path: op.Name, Err: fault.Err}
}

func (fault Fault) wait(op Op) {
	if fault.Reached != nil {
		fault.Reached <- op
	}
	if fault.Hold != nil {
		<-fault.Hold
	}
}

// OpenFile implements FS.
func (f *Faulty) OpenFile(name string, flag int, perm fs.FileMode) (file File, err error) {
	kind := OpOpen
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		kind = OpCreate
	}
	err = f.do(Op{Kind: kind, Name: name}, func() error {
		file, err = f.under.OpenFile(name, flag, perm)
		return err
	})
	if err != nil {
		if file != nil {
			_ = file.Close() // the open is reported as failed
		}
		return nil, err
	}
	return &faultyFile{File: file, fs: f}, nil
}

// Remove implements FS.
func (f *Faulty) Remove(name string) error {
	return f.do(Op{Kind: OpRemove, Name: name}, func() error { return f.under.Remove(name) })
}

// RemoveAll implements FS.
func (f *Faulty) RemoveAll(name string) error {
	return f.do(Op{Kind: OpRemoveAll, Name: name}, func() error { return f.under.RemoveAll(name) })
}

// Rename implements FS.
func (f *Faulty) Rename(oldName, newName string) error {
	return f.do(Op{Kind: OpRename, Name: oldName, NewName: newName}, func() error { return f.under.Rename(oldName, newName) })
}

// Link implements FS.
func (f *Faulty) Link(oldName, newName string) error {
	return f.do(Op{Kind: OpLink, Name: oldName, NewName: newName}, func() error { return f.under.Link(oldName, newName) })
}

// MkdirAll implements FS.
func (f *Faulty) MkdirAll(name string, perm fs.FileMode) error {
	return f.do(Op{Kind: OpMkdir, Name: name}, func() error { return f.under.MkdirAll(name, perm) })
}

// ReadDir implements FS.
func (f *Faulty) ReadDir(name string) (list []fs.DirEntry, err error) {
	err = f.do(Op{Kind: OpReadDir, Name: name}, func() error {
		list, err = f.under.ReadDir(name)
		return err
	})
	return list, err
}

// Stat implements FS.
func (f *Faulty) Stat(name string) (st fs.FileInfo, err error) {
	err = f.do(Op{Kind: OpStat, Name: name}, func() error {
		st, err = f.under.Stat(name)
		return err
	})
	return st, err
}

// SyncDir implements FS.
func (f *Faulty) SyncDir(name string) error {
	return f.do(Op{Kind: OpSyncDir, Name: path.Clean(name)}, func() error { return f.under.SyncDir(name) })
}

// Lock implements FS.
func (f *Faulty) Lock(name string) (l Lock, err error) {
	err = f.do(Op{Kind: OpLock, Name: name}, func() error {
		l, err = f.under.Lock(name)
		return err
	})
	if err != nil {
		if l != nil {
			_ = l.Close() // the lock is reported as failed
		}
		return nil, err
	}
	return faultyLock{l, f, name}, nil
}

type faultyLock struct {
	Lock
	fs   *Faulty
	name string
}

// Lost counts as a Stat for fault matching.
func (l faultyLock) Lost() (lost bool, err error) {
	err = l.fs.do(Op{Kind: OpStat, Name: l.name}, func() error {
		lost, err = l.Lock.Lost()
		return err
	})
	return lost && err == nil, err
}

// Free implements FS.
func (f *Faulty) Free(name string) (free, total int64, err error) {
	err = f.do(Op{Kind: OpFree, Name: name}, func() error {
		free, total, err = f.under.Free(name)
		return err
	})
	return free, total, err
}

// faultyFile is an open file of a Faulty.
type faultyFile struct {
	File
	fs *Faulty
}

// write is do for writes, which may be torn.
func (f *faultyFile) write(off int64, p []byte, act func([]byte) (int, error)) (int, error) {
	fault, ok, op := f.fs.strike(Op{Kind: OpWrite, Name: f.Name(), Off: off, Len: len(p)})
	if !ok {
		return act(p)
	}
	if fault.Late {
		n, err := act(p)
		fault.wait(op)
		return n, err
	}
	fault.wait(op)
	if fault.Err == nil {
		return act(p)
	}
	failed := &fs.PathError{Op: "write", Path: f.Name(), Err: fault.Err}
	n := min(fault.Short, len(p))
	if fault.Applied {
		n = len(p)
	}
	if n == 0 {
		return 0, failed
	}
	n, err := act(p[:n])
	if err != nil {
		return n, err
	}
	return n, failed
}

func (f *faultyFile) Write(p []byte) (int, error) { return f.write(-1, p, f.File.Write) }

func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	return f.write(off, p, func(p []byte) (int, error) { return f.File.WriteAt(p, off) })
}

func (f *faultyFile) Read(p []byte) (n int, err error) {
	err = f.fs.do(Op{Kind: OpRead, Name: f.Name(), Off: -1, Len: len(p)}, func() error {
		n, err = f.File.Read(p)
		return err
	})
	return n, err
}

func (f *faultyFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.fs.do(Op{Kind: OpRead, Name: f.Name(), Off: off, Len: len(p)}, func() error {
		n, err = f.File.ReadAt(p, off)
		return err
	})
	return n, err
}

func (f *faultyFile) Truncate(size int64) error {
	return f.fs.do(Op{Kind: OpTruncate, Name: f.Name(), Off: size}, func() error { return f.File.Truncate(size) })
}

func (f *faultyFile) Sync() error {
	return f.fs.do(Op{Kind: OpSync, Name: f.Name()}, f.File.Sync)
}

func (f *faultyFile) SyncData() error {
	return f.fs.do(Op{Kind: OpSyncData, Name: f.Name()}, f.File.SyncData)
}

func (f *faultyFile) Preallocate(size int64) error {
	return f.fs.do(Op{Kind: OpPreallocate, Name: f.Name(), Off: size}, func() error { return f.File.Preallocate(size) })
}

// Close always closes the underlying file, because the caller will not retry.
func (f *faultyFile) Close() error {
	err := f.fs.do(Op{Kind: OpClose, Name: f.Name()}, func() error { return nil })
	if cerr := f.File.Close(); err == nil {
		err = cerr
	}
	return err
}
