package doctor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway"
)

// Ownership describes another user's file that keeps a node out of one of its directories.
type Ownership struct {
	Obstacle string // the file or directory
	Owner    int    // its user ID
	Dir      string // what the node's user should be given
	Scope    Scope
}

// Scope is how Ownership.Dir is given to the node's user.
type Scope int

const (
	// WholeTree is an existing directory of the node, with its contents.
	WholeTree Scope = iota
	// EmptyParent is a directory above the node's that shows no contents, such as a new volume.
	EmptyParent
	// NewDirectory is a directory of the node that must be created, because its parent has other uses.
	NewDirectory
	// UnreadableParent is a directory above the node's that may be a new volume, or another user's home.
	UnreadableParent
)

// FindOwnership reports whether err is a denied access to the data directory or a directory bucket, and another
// user owns the file or its closest existing parent.
func FindOwnership(c gateway.Config, err error) (Ownership, bool) {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) {
		return Ownership{}, false
	}
	dirs := []string{c.DataDir}
	if bucket, ok := strings.CutPrefix(c.Bucket, "dir:"); ok {
		dirs = append(dirs, bucket)
	}
	// The denied operation may have been the creation of a parent.
	i := slices.IndexFunc(dirs, func(dir string) bool { return within(denied.Path, dir) || within(dir, denied.Path) })
	if i < 0 {
		return Ownership{}, false
	}
	o := Ownership{Obstacle: denied.Path, Dir: dirs[i]}
	info, err := os.Stat(o.Obstacle)
	for err != nil && o.Obstacle != filepath.Dir(o.Obstacle) {
		o.Obstacle = filepath.Dir(o.Obstacle)
		info, err = os.Stat(o.Obstacle)
	}
	if err != nil {
		return Ownership{}, false
	}
	if o.Owner, ok = ownerOf(info); !ok || o.Owner == os.Geteuid() {
		return Ownership{}, false
	}
	entries, unreadable := os.ReadDir(o.Obstacle)
	switch {
	case within(o.Obstacle, o.Dir):
		o.Scope = WholeTree
	case unreadable != nil:
		o.Dir, o.Scope = o.Obstacle, UnreadableParent
	case mayBeShared(o.Obstacle, entries):
		o.Scope = NewDirectory
	default:
		o.Dir, o.Scope = o.Obstacle, EmptyParent
	}
	return o, true
}

// within reports whether name is dir or lies below it.
func within(name, dir string) bool {
	rel, err := filepath.Rel(dir, name)
	return err == nil && filepath.IsLocal(rel)
}

// mayBeShared reports whether a directory has contents, or is at the top level like /srv, which is often empty.
func mayBeShared(dir string, entries []fs.DirEntry) bool {
	used := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
	return used || filepath.Dir(dir) == "/"
}
