package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers/remote"
)

// Ahead describes a write that a Store knows to have reached the bucket and that the bucket lacks, as
// an outdated copy does. It returns "" if there is none. The arguments are those of Behind.
func Ahead(ctx context.Context, b remote.Bucket, checkpoint []byte, entries [][]byte) (string, error) {
	if len(checkpoint)+len(entries) == 0 {
		return "", nil
	}
	var stored position
	if len(checkpoint) > 0 {
		if err := decode(magicCheckpoint, checkpoint, stored.layout); err != nil {
			return "", unreadable(err)
		}
	}
	names, err := listCommitLog(ctx, b)
	if err != nil {
		return "", err
	}
	head := names.head().seq
	if head < stored.seq {
		return fmt.Sprintf("its write-ahead log ends at entry %d, expected %d", head, stored.seq), nil
	}
	// A crash leaves entries unpublished too. But an object is uploaded before its entry is stored, and
	// deleted only after that entry is published.
	for _, raw := range slices.Backward(entries) {
		e, err := decodeEntry(raw)
		if err != nil {
			return "", unreadable(err)
		}
		if e.seq <= head {
			break
		}
		if e.size == 0 {
			continue
		}
		if _, err := b.Stat(ctx, e.object.key()); errors.Is(err, remote.ErrNotFound) {
			return e.object.key() + " and its commit are missing", nil
		} else if err != nil {
			return "", unavailable(err)
		}
	}
	return "", nil
}
