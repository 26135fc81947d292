// Package secrets helps to test that records are erased or redacted everywhere.
package secrets

import (
	"bytes"
	_ "embed" // for Policy
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Policy is a compaction policy that drops superseded records and keys with ErasedPrefix, and replaces
// values with SecretPrefix by Redacted. To build it, copy the files of testdata into a project made by
// `strandline policy new --lang c --kind compaction`.
//
//go:embed testdata/policy.wasm
var Policy []byte

// The name of Policy, and what it looks for.
const (
	PolicyName   = "redact-secrets"
	ErasedPrefix = "erased/"
	SecretPrefix = "secret "
	Redacted     = "redacted"
)

func holdsAny(data []byte, needles [][]byte) bool {
	for _, needle := range needles {
		if bytes.Contains(data, needle) {
			return true
		}
	}
	return false
}

// InFiles returns the files below dir that hold one of the needles, except those that recovery has
// saved for the operator. Nothing may change the disk meanwhile.
func InFiles(disk fsys.FS, dir string, needles ...[]byte) (found []string) {
	entries, _ := disk.ReadDir(dir) // a lost disk has no files
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.IsDir() {
			found = append(found, InFiles(disk, name, needles...)...)
		} else if data, _ := fsys.ReadFile(disk, name); holdsAny(data, needles) && !strings.HasSuffix(name, ".stray") {
			found = append(found, name)
		}
	}
	return found
}

// InBucket returns the keys of the objects that hold one of the needles.
func InBucket(b *memory.Bucket, needles ...[]byte) (found []string) {
	for _, key := range b.Keys("") {
		if data, _ := b.Bytes(key); holdsAny(data, needles) {
			found = append(found, key)
		}
	}
	return found
}
