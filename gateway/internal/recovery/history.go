package recovery

// After the promotion of a backup, the offsets that followed its round are assigned again. A data directory that has
// run since then diverges from the original bucket and from every later backup of it. No log shows that: object-first
// records keep their leader epoch, and the first different ones may be evicted. The directory therefore remembers the
// history of the claim under which it ran. diverged.go compares that with a bucket.

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// HistoryFile has the claim under which a data directory last ran. docs/internals/format/checkpoints.md has the format.
const HistoryFile = "claim-history"

// ReadHistory returns the claim in HistoryFile, or nil if that is missing.
func ReadHistory(files fsys.FS, dir string) (*compare.Claim, error) {
	path := dir + "/" + HistoryFile
	raw, err := fsys.ReadFile(files, path)
	claim := compare.ParseClaim(string(raw))
	if err == nil && (claim == nil || !bytes.HasSuffix(raw, []byte("\n"))) {
		err = errors.New("the file is corrupt")
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, tiers.E(tiers.StorageFailed, "read", path, "%w; without this file, nothing shows "+
			"whether the directory has diverged from the bucket, so delete it only if it has not", err)
	}
	return claim, nil
}

// WriteHistory records the claim under which a data directory runs. It should precede any new record.
func WriteHistory(files fsys.FS, dir string, claim *compare.Claim) error {
	earlier, _ := ReadHistory(files, dir) // the directory has been accepted, so a new file replaces a damaged one
	path := dir + "/" + HistoryFile
	if err := fsys.WriteFileAtomic(files, path, []byte(claim.Remembering(earlier).String()+"\n"), 0o600); err != nil {
		return tiers.E(tiers.StorageFailed, "write", path, "%w", err)
	}
	return nil
}
