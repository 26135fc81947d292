package fsys_test

import (
	"io/fs"
	"os"
	"syscall"
	"testing"
)

// blocks is the number of 512-byte blocks of a file.
func blocks(st fs.FileInfo) int64 { return st.Sys().(*syscall.Stat_t).Blocks }

// canPreallocate asks the file system of the temporary directory itself.
func canPreallocate(t *testing.T) bool {
	t.Helper()
	f, err := os.CreateTemp(t.TempDir(), "")
	must(t, err)
	defer f.Close()
	const keepSize = 1
	unsupported := syscall.Fallocate(int(f.Fd()), keepSize, 0, 1<<20)
	st, err := f.Stat()
	must(t, err)
	return unsupported == nil && blocks(st)*512 >= 1<<20
}
