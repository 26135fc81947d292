package garbage

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// stampVersion is the format version of timestamp files; see docs/internals/format/checkpoints.md.
const stampVersion = "0"

// ReadStamp returns the time in a timestamp file, or zero if the file is missing. A corrupt file is
// a CorruptMessage error.
func ReadStamp(files fsys.FS, name string) (time.Time, error) {
	raw, err := fsys.ReadFile(files, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return time.Time{}, nil
	case err != nil:
		return time.Time{}, tiers.E(tiers.StorageFailed, "read timestamp file", name, "%w", err)
	}
	at, err := decodeStamp(string(raw))
	if err != nil {
		return time.Time{}, tiers.E(tiers.CorruptMessage, "read timestamp file", name, "%w", err)
	}
	return at, nil
}

func decodeStamp(s string) (time.Time, error) {
	lines := strings.Split(s, "\n")
	if len(lines) != 4 || lines[0] != stampVersion || lines[2] != "end" || lines[3] != "" {
		return time.Time{}, fmt.Errorf("unexpected content %.60q; expected a timestamp file of format version %s", s, stampVersion)
	}
	return time.Parse(time.RFC3339, lines[1])
}

// WriteStamp replaces a timestamp file. It truncates the time to seconds.
func WriteStamp(files fsys.FS, name string, at time.Time) error {
	body := stampVersion + "\n" + at.UTC().Format(time.RFC3339) + "\nend\n"
	if err := fsys.WriteFileAtomic(files, name, []byte(body), 0o600); err != nil {
		return tiers.E(tiers.StorageFailed, "write timestamp file", name, "%w", err)
	}
	return nil
}
