//go:build !linux

package fsys_test

import (
	"io/fs"
	"testing"
)

// blocks is not known here.
func blocks(fs.FileInfo) int64 { return -1 }

func canPreallocate(*testing.T) bool { return false }
