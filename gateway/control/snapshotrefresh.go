package control

import (
	"context"
	"crypto/sha256"
)

// SnapshotHistory describes the last snapshots that one caller of Journal.Refresh has written. The
// zero value is ready.
type SnapshotHistory struct {
	key             string // of the last one
	number          int64  // its State.Snapshots
	state, segments digest
	repeats         int    // how many in a row had those digests
	version         string // an AllSegmentsVersion at which the store had those segments, or ""
}

type digest [sha256.Size]byte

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
	version, err := AllSegmentsVersion(ctx, j.store) // before the rows, so that it cannot cover a later change
	if err != nil {
		return false
	}
	same, rev := false, Rev(0)
	err = ScanState(ctx, j.store, func(st State, segments segmentRows) error {
		state, err := stateDigest(st)
		same, rev = st.Snapshots == h.number && state == h.state, st.Rev
		if err != nil || !same || version != "" && version == h.version {
			return err
		}
		c, err := newCapture(st, segments, j.sizes.part)
		same = err == nil && digestOf(c.segments...) == h.segments
		return err
	})
	if err != nil || !same {
		return false
	}
	h.version = version
	if _, err := j.bucket.Stat(ctx, h.key); err != nil {
		return false
	}
	j.raisePublished(rev)
	return true
}

// add records a snapshot that is in the bucket. h may be nil.
func (h *SnapshotHistory) add(key string, c *capture) {
	if h == nil {
		return
	}
	state, err := stateDigest(c.state)
	segments := digestOf(c.segments...)
	if err != nil || state != h.state || segments != h.segments {
		h.repeats = 0
	}
	*h = SnapshotHistory{key: key, number: c.state.Snapshots, state: state, segments: segments, repeats: h.repeats + 1}
}

// stateDigest identifies the content of a snapshot, apart from its segments and its number.
func stateDigest(st State) (digest, error) {
	st.Snapshots = 0
	front, back, err := encodeState(st)
	return digestOf(front, back), err
}

func digestOf(parts ...[]byte) digest {
	sum := sha256.New()
	for _, b := range parts {
		sum.Write(b)
	}
	return digest(sum.Sum(nil))
}
