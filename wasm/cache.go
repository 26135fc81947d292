package wasm

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// cache stores machine code on disk. Each module has a directory with the engine's files and their
// checksums. The engine's own checksum omits the function table, so the cache verifies whole files.
//
// The contents are executed, so only the process's user may access the directory. The exception is root in
// another user's directory, whose files go to that user as in package fsys. Earlier releases left them to root.
type cache struct {
	dir      string
	compiler Compiler
	machine  string        // see fingerprint
	turn     chan struct{} // one module is compiled at a time

	// tried is the latest module that was compiled for a dry run. Such code stays off the disk, so that dry runs
	// cannot fill it, but an activation of the same module usually follows.
	tried atomic.Pointer[machineCode]
}

// machineCode is a module's directory in memory.
type machineCode struct {
	dir   string            // where the cache would keep it
	files map[string][]byte // by path below dir
}

const (
	sums    = "SHA256SUMS"
	partial = "new-"
	unused  = 90 * 24 * time.Hour // age at which unused machine code is removed

	halfDone = time.Hour // age at which an unfinished directory is abandoned

	maxTried = 32 << 20 // bytes of cache.tried; a module in Go has about a third of that
)

// openCache creates the directory and removes abandoned and unused entries. Several `strandline
// policy test` processes may share it.
func openCache(ctx context.Context, dir string, compiler Compiler) (*cache, error) {
	err := makePrivate(dir)
	if errors.Is(err, fs.ErrPermission) && setAside(dir) == nil {
		err = makePrivate(dir)
	}
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		at, err := e.Info()
		if err != nil {
			continue // removed by another process
		}
		age := time.Since(at.ModTime())
		if age > unused || age > halfDone && strings.HasPrefix(e.Name(), partial) {
			err := os.RemoveAll(filepath.Join(dir, e.Name()))
			if err != nil && !errors.Is(err, fs.ErrPermission) { // another user's entry is merely unused
				return nil, err
			}
		}
	}
	c := &cache{dir: dir, compiler: compiler, turn: make(chan struct{}, 1)}
	c.machine, err = c.fingerprint(ctx)
	return c, err
}

func makePrivate(dir string) error {
	if err := (fsys.OS{}).MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.Chmod(dir, 0o700)
}

// setAside frees the name of another user's directory, which this user can rename but not empty.
func setAside(dir string) error { return os.Rename(dir, filepath.Clean(dir)+".foreign-"+rand.Text()) }

// discard removes a module's directory from its place.
func discard(dir string) error {
	err := os.RemoveAll(dir)
	if errors.Is(err, fs.ErrPermission) {
		return setAside(dir)
	}
	return err
}

// copyForOwner copies a directory that root has compiled into a new one, which belongs to the owner of the cache.
func copyForOwner(from, to string) error {
	code := &machineCode{files: map[string][]byte{}}
	if err := code.read(from); err != nil {
		return err
	}
	return code.write(to)
}

// fingerprint compiles an empty function and returns the engine's file name for it. The name
// depends on the engine version and CPU features, so code for another machine is never loaded. It
// is empty if the engine cannot compile on this platform.
func (c *cache) fingerprint(ctx context.Context) (name string, err error) {
	const nothing = "\x00asm\x01\x00\x00\x00\x01\x04\x01\x60\x00\x00\x03\x02\x01\x00\x0a\x04\x01\x02\x00\x0b"
	dir, err := os.MkdirTemp(c.dir, partial)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := (InProcess{}).Compile(ctx, dir, []byte(nothing)); err != nil {
		return "", err
	}
	names, err := files(dir)
	if err == nil && len(names) > 1 {
		err = fmt.Errorf("the WebAssembly compiler wrote %d cache files for one module, expected 1", len(names))
	}
	return strings.Join(names, ""), err
}

// codeDir returns the directory with a module's machine code, and compiles the module if necessary.
// A temporary directory exists until leave.
func (c *cache) codeDir(ctx context.Context, module []byte, keep bool) (dir string, err error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return "", plugins.Fail(plugins.Busy, "timed out waiting for other policy modules to compile: %w", context.Cause(ctx))
	}
	dir = c.where(module)
	if err := verify(dir); err == nil {
		now := time.Now()
		return dir, os.Chtimes(dir, now, now)
	}
	fresh, err := os.MkdirTemp(c.dir, partial)
	if err != nil {
		return "", err
	}
	defer func() {
		if dir != fresh {
			err = errors.Join(err, os.RemoveAll(fresh)) // already renamed on success
		}
	}()
	if err := c.fill(ctx, fresh, module, keep); err != nil {
		return "", err
	}
	if !keep {
		return fresh, nil
	}
	return dir, install(fresh, dir)
}

// install moves compiled code to its place, with its checksums.
func install(fresh, dir string) (err error) {
	if os.Geteuid() == 0 {
		owned := fresh + "-owned"
		defer func() { err = errors.Join(err, os.RemoveAll(owned)) }() // already renamed on success
		if err := copyForOwner(fresh, owned); err != nil {
			return err
		}
		fresh = owned
	}
	list, err := list(fresh)
	if err != nil {
		return err
	}
	if err := writeFile(filepath.Join(fresh, sums), list); err != nil {
		return err
	}
	if os.Rename(fresh, dir) == nil || verify(dir) == nil { // or another process was faster
		return nil
	}
	return errors.Join(discard(dir), os.Rename(fresh, dir)) // replace the corrupt entry
}

// fill writes the machine code of a module into an empty directory.
func (c *cache) fill(ctx context.Context, fresh string, module []byte, keep bool) error {
	code := c.tried.Load()
	if code != nil && code.dir == c.where(module) {
		if keep {
			c.tried.Store(nil) // from now on the disk has it
		}
		return code.write(fresh)
	}
	if err := c.compiler.Compile(ctx, fresh, module); err != nil || keep {
		return err
	}
	code = &machineCode{dir: c.where(module), files: map[string][]byte{}}
	if size, err := inMemory(fresh, 0); err != nil || size > maxTried {
		return err
	}
	if err := code.read(fresh); err != nil {
		return err
	}
	c.tried.Store(code)
	return nil
}

func (m *machineCode) read(dir string) error {
	names, err := files(dir)
	for _, name := range names {
		if err == nil {
			m.files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
	}
	return err
}

func (m *machineCode) write(dir string) error {
	for name, content := range m.files {
		if err := writeFile(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return nil
}

// writeFile creates a file and its directory. It does not sync them, because the cache verifies what it reads.
func writeFile(path string, content []byte) error {
	var disk fsys.OS
	if err := disk.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := disk.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Close())
}

// leave removes a temporary directory after the engine has read it.
func (*cache) leave(dir string) error {
	if !strings.HasPrefix(filepath.Base(dir), partial) {
		return nil
	}
	return os.RemoveAll(dir)
}

// verify checks that a directory contains exactly the files in its checksum list.
func verify(dir string) error {
	want, err := os.ReadFile(filepath.Join(dir, sums))
	if err != nil {
		return err
	}
	got, err := list(dir)
	if err != nil {
		return err
	}
	if len(got) == 0 || !bytes.Equal(got, want) {
		return errors.New("the cached machine code files do not match their checksums")
	}
	return nil
}

// files returns the names of all files below dir, without the list of sums.
func files(dir string) ([]string, error) {
	var names []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err == nil && name != sums {
			names = append(names, name)
		}
		return err
	})
	slices.Sort(names)
	return names, err
}

// list returns the files below dir with their checksums, as sha256sum writes it.
func list(dir string) ([]byte, error) {
	names, err := files(dir)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for _, name := range names {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		h := sha256.New()
		_, err = io.Copy(h, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		fmt.Fprintf(&out, "%x  %s\n", h.Sum(nil), name)
	}
	return out.Bytes(), nil
}

// evict removes the machine code of a module.
func (c *cache) evict(module []byte) error {
	if c == nil {
		return nil
	}
	c.tried.Store(nil)
	return discard(c.where(module))
}

func (c *cache) where(module []byte) string {
	key := sha256.Sum256(append([]byte(c.machine+"\x00"), module...))
	return filepath.Join(c.dir, hex.EncodeToString(key[:]))
}
