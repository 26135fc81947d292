package control

import (
	"context"
	"crypto/sha256"
)

// SnapshotHistory describes the last snapshots that one caller of Journal.Refresh has written. The
// zero value is ready.
type SnapshotHistory struct {
	key     string // of the last one
	number  int64  // its State.Snapshots
	digest  [sha256.Size]byte
	repeats int // how many in a row had that digest
}

// Refresh is Snapshot, except that it writes nothing if the bucket's snapshots are current. All that
// are kept must be, so that a rebuild loses nothing if it has to fall back to an older one.
func (j *Journal) Refresh(ctx context.Context, h *SnapshotHistory) error {
	if h.repeats >= keptSnapshots && j.isCurrent(ctx, h) {
		return nil
	}
	return j.snapshot(ctx, h)
}

// isCurrent reports whether the last snapshot of h is known to be the newest, to exist, and to have the
// state of the store.
func (j *Journal) isCurrent(ctx context.Context, h *SnapshotHistory) bool {
	c, err := j.capture(ctx)
	if err != nil || c.state.Snapshots != h.number {
		return false
	}
	if digest, err := c.digest(); err != nil || digest != h.digest {
		return false
	}
	if _, err := j.bucket.Stat(ctx, h.key); err != nil {
		return false
	}
	j.raisePublished(c.state.Rev)
	return true
}

// add records a snapshot that is in the bucket. h may be nil.
func (h *SnapshotHistory) add(key string, c *capture) {
	if h == nil {
		return
	}
	digest, err := c.digest()
	if err != nil || digest != h.digest {
		h.repeats = 0
	}
	*h = SnapshotHistory{key, c.state.Snapshots, digest, h.repeats + 1}
}

// digest identifies the content of a snapshot, apart from its number.
func (c *capture) digest() ([sha256.Size]byte, error) {
	st := c.state
	st.Snapshots = 0
	front, back, err := encodeState(st)
	sum := sha256.New()
	for _, b := range append([][]byte{front, back}, c.segments...) {
		sum.Write(b)
	}
	return [sha256.Size]byte(sum.Sum(nil)), err
}
