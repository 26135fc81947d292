package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// StartsFile lists the starts of a data directory that may hold the bucket's claim, one per
// line. If none of them holds it, the directory is an old copy or was replaced by a rebuild.
// docs/internals/format/checkpoints.md has the format.
const StartsFile = "claim-starts"

const startsVersion = "0"

// ReadStarts returns the starts of a data directory, or none if the file is missing.
func ReadStarts(files fsys.FS, dir string) ([]string, error) {
	path := dir + "/" + StartsFile
	raw, err := fsys.ReadFile(files, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read the list of this node's past starts", path, "%w", err)
	}
	starts, err := decodeStarts(string(raw))
	if err != nil {
		return nil, advice.Recover(tiers.E(tiers.StorageFailed, "read startup history", path,
			"%w: if this data directory was the last to use the bucket, run `strandline recover` to recreate the file", err))
	}
	return starts, nil
}

func decodeStarts(s string) ([]string, error) {
	version, rest, ok := strings.Cut(s, "\n")
	if !ok || version != startsVersion {
		return nil, fmt.Errorf("unsupported file format version %.20q, expected %q", version, startsVersion)
	}
	body, ok := strings.CutSuffix(rest, "\nend\n")
	if !ok || body == "" {
		return nil, errors.New("the file is truncated")
	}
	return strings.Split(body, "\n"), nil
}

// WriteStarts persists the starts. It must precede the claim request, so that the directory
// recognizes its claim even if the response is lost.
func WriteStarts(files fsys.FS, dir string, starts []string) error {
	path := dir + "/" + StartsFile
	body := startsVersion + "\n" + strings.Join(starts, "\n") + "\nend\n"
	if err := fsys.WriteFileAtomic(files, path, []byte(body), 0o600); err != nil {
		return tiers.E(tiers.StorageFailed, "write startup history", path, "%w", err)
	}
	return nil
}

// MissingStartsError returns the error for a data directory without a usable StartsFile.
func MissingStartsError(op, dir string, b remote.Bucket, held control.ClaimRecord, remedy string) error {
	return tiers.E(tiers.Conflict, op, dir, "%s is missing or corrupt, so this data directory cannot prove that it was the last to use the bucket "+
		"%s (claimed by node %d since %s): restore the file or, if no other directory has used the bucket "+
		"since, %s", StartsFile, b, held.Node, held.At.Format(time.RFC3339), remedy)
}

// maxStarts limits the recorded starts that never acquired the claim.
const maxStarts = 100

// NextStarts returns the starts to record before start requests the claim from holder. It keeps
// the first start of the line, which older copies of the directory also have, and every start
// since holder's, because the store may still apply an abandoned write.
func NextStarts(known []string, holder control.ClaimRecord, start string) []string {
	var out []string
	for _, s := range []string{holder.Line, holder.Instance} {
		if s != "" && slices.Contains(known, s) && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	if i := slices.Index(known, holder.Instance); i >= 0 {
		out = append(out, known[max(i+1, len(known)-maxStarts):]...)
	}
	return append(out, start)
}
