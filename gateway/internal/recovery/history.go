package recovery

// After the promotion of a backup, the offsets that followed its round are assigned again. A data directory that has
// run since then diverges from the original bucket and from every later backup of it. No log shows that: object-first
// records keep their leader epoch, and the first different ones may be evicted. The directory therefore remembers the
// history of the claim under which it ran. diverged.go compares that with a bucket.

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// HistoryFile has the holders of the claim under which a data directory last ran.
// docs/internals/format/checkpoints.md has the format.
const HistoryFile = "claim-history"

// ReadHistory returns the history of a data directory, which is zero if HistoryFile is missing.
func ReadHistory(files fsys.FS, dir string) (compare.History, error) {
	path := dir + "/" + HistoryFile
	raw, err := fsys.ReadFile(files, path)
	claim, starts, _ := bytes.Cut(raw, []byte("\n"))
	h := compare.History{Claim: compare.ParseClaim(string(claim))}
	if err == nil && (h.Claim == nil || len(starts) > 0 && json.Unmarshal(starts, &h.Starts) != nil) {
		err = errors.New("the file is corrupt")
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return compare.History{}, tiers.E(tiers.StorageFailed, "read", path, "%w; without this file, nothing shows "+
			"whether the directory has diverged from the bucket, so delete it only if it has not", err)
	}
	if h.Claim != nil {
		h.Claim.Marks = compare.ParseMarks(string(claim))
	}
	return h, nil
}

// WriteHistory records the claim under which a data directory runs, or nil if that is unchanged, and its latest
// starts. It should precede any new record.
func WriteHistory(files fsys.FS, dir string, claim *compare.Claim, starts ...compare.Start) error {
	h, _ := ReadHistory(files, dir) // the directory has been accepted, so a new file replaces a damaged one
	if claim != nil {
		h.Claim = claim.Remembering(h.Claim)
	}
	if h.Claim == nil {
		return nil
	}
	text := bytes.NewBufferString(compare.Marked(h.Claim.String(), h.Claim.Marks) + "\n")
	err := json.NewEncoder(text).Encode(h.Starts.With(compare.KeptStarts, starts...))
	path := dir + "/" + HistoryFile
	if err == nil {
		err = fsys.WriteFileAtomic(files, path, text.Bytes(), 0o600)
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, "write", path, "%w", err)
	}
	return nil
}
