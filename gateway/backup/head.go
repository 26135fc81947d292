package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const stateFormat = 1

// state is the part of a mark that this package defines.
type state struct {
	Format int    `json:"format"`
	ID     string `json:"id"` // of the backup; in a retired bucket, of the backup to which it has moved

	Writer  string `json:"writer,omitempty"` // the process that holds the lease
	LeaseMs int64  `json:"lease_ms,omitempty"`

	// The last complete round.
	List     string           `json:"list,omitempty"`
	Source   string           `json:"source,omitempty"`
	At       time.Time        `json:"at,omitzero"`
	Position rebuild.Position `json:"position,omitzero"`
	Uploads  compare.Uploads  `json:"uploads,omitzero"`

	// RolledBack has the locations of the sources that were refused as rolled back since that round.
	RolledBack []string `json:"rolled_back,omitempty"`
}

// reached returns the progress of the last complete round.
func (st state) reached() compare.Progress {
	p := st.Position
	return compare.Progress{Snapshots: p.Snapshots, Commits: p.Commits, Revision: int64(p.Revision), Uploads: st.Uploads}
}

// head is the claim object of any bucket.
type head struct {
	mark   control.Mark // for a live bucket, only Cluster and Claim
	state  state
	etag   string // "" if the bucket has no claim object
	marked bool
}

func (h head) isBackup() bool { return h.marked && h.mark.MovedTo == "" }

// claim returns the zero value if there is none.
func (h head) claim() control.ClaimRecord {
	rec, _ := control.DecodeClaim(h.mark.Claim) // readHead has checked it
	return rec
}

func readHead(ctx context.Context, b remote.Bucket) (h head, _ error) {
	o, damage, err := remote.ReadSound(ctx, b, control.ClaimKey, remote.MaxConditional, func(raw []byte) (err error) {
		h, err = decodeHead(raw)
		return err
	})
	switch {
	case err != nil:
		return h, fmt.Errorf("read %s: %w", b, err)
	case errors.Is(damage, remote.ErrNotFound):
		return head{}, nil
	case damage != nil:
		return h, refuse(b, "the object %s is corrupt: %w", control.ClaimKey, damage)
	}
	h.etag = o.ETag
	return h, nil
}

func decodeHead(raw []byte) (h head, _ error) {
	mark, err := control.DecodeMark(raw)
	if err != nil {
		return h, err
	}
	h.mark.Claim, h.marked = raw, mark != nil
	if h.marked {
		h.mark = *mark
		if err := json.Unmarshal(mark.Backup, &h.state); err != nil {
			return h, err
		}
		if h.state.Format != stateFormat {
			return h, tiers.E(tiers.UnsupportedVersion, "", "", "a newer release wrote the backup: upgrade Strandline")
		}
	}
	if len(h.mark.Claim) == 0 {
		return h, nil
	}
	rec, err := control.DecodeClaim(h.mark.Claim)
	h.mark.Cluster = rec.Cluster
	return h, err
}

var errChanged = errors.New("another process has changed the bucket's claim")

// write stores h as a mark, unless the claim object has changed since h was read.
func (h head) write(ctx context.Context, b remote.Bucket) (_ head, err error) {
	h.marked, h.mark.PutID, h.state.Format = true, rand.Text(), stateFormat
	if h.mark.Backup, err = json.Marshal(h.state); err != nil {
		return h, err
	}
	raw, err := h.mark.Encode()
	if err == nil {
		h.etag, err = replaceClaim(ctx, b, h.etag, raw)
	}
	return h, err
}

// writeGap is the time within which Backblaze B2 may apply two writes of one key in either order. A renewal could
// then undo the commit that followed it, whose round has already deleted the previous list.
const writeGap = time.Second

// mayReorder reports whether writes of the claim object must be writeGap apart. A store that evaluates their
// conditions itself has thereby ordered them.
func mayReorder(b remote.Bucket) bool { return b.Caps().SingleWriter }

// replaceClaim writes the claim object conditionally. A retried write can fail because its first attempt
// succeeded, so the stored content decides.
func replaceClaim(ctx context.Context, b remote.Bucket, etag string, raw []byte) (string, error) {
	// The previous write may be another process's, so only the whole gap is known to be enough.
	if mayReorder(b) && !pause.For(ctx, writeGap) {
		return "", context.Cause(ctx)
	}
	cond := remote.Cond{ETag: etag, Absent: etag == ""}
	o, err := b.Put(ctx, control.ClaimKey, remote.BytesBody(raw), remote.PutOptions{If: cond})
	if err == nil {
		return o.ETag, nil
	}
	var ours bool
	o, _, unread := remote.ReadSound(ctx, b, control.ClaimKey, remote.MaxConditional, func(now []byte) error {
		ours = bytes.Equal(now, raw)
		return nil
	})
	switch {
	case ours:
		return o.ETag, nil
	case unread == nil && o.ETag != etag:
		err = errChanged
	}
	return "", fmt.Errorf("write to %s: %w", b, err)
}

// refuse returns an error that a retry does not resolve.
func refuse(b remote.Bucket, format string, args ...any) error {
	return refusal{tiers.E(tiers.Conflict, "use bucket", b.String(), format, args...)}
}

type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// Refused reports whether an error needs an operator.
func Refused(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok || tiers.KindOf(err) == tiers.UnsupportedVersion
}

func location(b remote.Bucket) string { return suspension.Location(b.String()) }
