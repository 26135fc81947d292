package gateway

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Standing describes the relationship between a data directory and a bucket.
type Standing struct {
	Claim *control.ClaimRecord // nil if the bucket has no claim
	// Left is the ID of the cluster in a bucket without a claim, or "?" if the ID is unreadable.
	Left string
	// New is true if the data directory has no control database.
	New bool
	// Known is true if a start of this data directory wrote the claim.
	Known bool
	// Used is true if the data directory has been used with a bucket.
	Used bool
}

// Stand compares the data directory of c with the bucket b without changing either. Error kinds:
// StorageFailed, RemoteUnavailable, and CorruptMessage for a corrupt claim.
func Stand(ctx context.Context, files fsys.FS, c Config, b remote.Bucket) (s Standing, err error) {
	path := c.DataDir + "/" + ControlFile
	switch _, err := files.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		s.New = true
	case err != nil:
		return s, tiers.E(tiers.StorageFailed, "stat", path, "%w", err)
	}
	starts, err := recovery.ReadStarts(files, c.DataDir)
	if err != nil {
		return s, err
	}
	s.Used = len(starts) > 0
	rec, ok, err := control.ReadClaim(ctx, b)
	if err != nil {
		return s, err
	}
	if ok {
		s.Claim, s.Known = &rec, slices.Contains(starts, rec.Instance)
		return s, nil
	}
	there, rep, err := control.ReadOutline(ctx, b)
	if err == nil && rep.Newest > 0 {
		s.Left = cmp.Or(there.Cluster, "?")
	}
	return s, err
}
