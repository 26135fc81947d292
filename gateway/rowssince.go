package gateway

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// RowsSinceFile records when the control database was created, was rebuilt or took the bucket over.
// The orphan sweep can prove that an object without a row is an orphan only if it was uploaded
// after that time. docs/internals/format/checkpoints.md has the format.
const RowsSinceFile = recovery.RowsSinceFile

// rowsSince returns the time in RowsSinceFile. It stores now if the file is missing or corrupt,
// or if reset is true. A later time only makes the sweep more conservative.
func rowsSince(files fsys.FS, dir string, now time.Time, reset bool, log hclog.Logger) (time.Time, error) {
	path := dir + "/" + RowsSinceFile
	since, err := broker.ReadStamp(files, path)
	switch corrupt := tiers.KindOf(err) == tiers.CorruptMessage; {
	case err != nil && !corrupt:
		return time.Time{}, err
	case corrupt && !reset:
		log.Warn("resetting the corrupt file that holds the time when the control database was created, rebuilt or taken over; orphaned objects uploaded before now will not be deleted automatically", "file", path, "err", err)
	case !since.IsZero() && !reset:
		return since, nil
	}
	now = now.UTC().Truncate(time.Second).Add(time.Second)
	return now, broker.WriteStamp(files, path, now)
}
