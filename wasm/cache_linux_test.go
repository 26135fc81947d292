package wasm

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// It changes the effective user of the whole process, so it must not run in parallel with other tests.
func TestCacheThatRootHasUsedStillServesItsOwner(t *testing.T) {
	const user = 4242
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Earlier releases left the whole cache to root, or the entries that they added to it.
	for _, leftToRoot := range []string{"", "code", "code/*"} {
		home := t.TempDir()
		if err := os.Chown(home, user, user); err != nil {
			t.Skip("this test must run as root:", err)
		}
		check(os.Chmod(filepath.Dir(home), 0o777)) // the user creates temporary directories too
		count := &counter{Compiler: InProcess{}}
		run := func() {
			h, _ := openHost(t, func(c *Config) { c.Dir, c.Compiler = home+"/code", count })
			r := begin(t, load(t, h, src))
			defer r.Close()
			compareWithReference(t, r, reference{days: 7})
		}
		run()
		want := 1
		if leftToRoot != "" {
			dirs, err := filepath.Glob(home + "/" + leftToRoot)
			check(errors.Join(err, os.Chown(dirs[0], 0, 0)))
			want = 2
		}
		func() {
			check(syscall.Seteuid(user))
			defer func() { check(syscall.Seteuid(0)) }()
			if _, err := os.Stat(home); errors.Is(err, fs.ErrPermission) {
				t.Skip("only root can reach the temporary directory")
			}
			run()
			run()
		}()
		if count.n != want {
			t.Errorf("with %q left to root, the module was compiled %d times, want %d", leftToRoot, count.n, want)
		}
	}
}
