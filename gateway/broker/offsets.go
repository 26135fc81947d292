package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
)

// CommitOffsets calls store, which must store the given commits of one group, and has them copied to
// the bucket. A first or backward commit on an object-first partition waits for the copy, and fails
// with TimedOut if the bucket is unreachable. The commit is stored even then.
func (b *Broker) CommitOffsets(ctx context.Context, rows []control.OffsetCommit, store func() error) error {
	return b.offsets.Commit(ctx, rows, store)
}

// OffsetsChanged starts copying a group's offsets to the bucket. It is for changes that do not pass
// through CommitOffsets, and must follow them.
func (b *Broker) OffsetsChanged(group string) {
	b.offsets.Changed(group)
}

// BackUpOffsets returns once a rebuild would restore the group's current offsets. Below format level
// 2 it writes a snapshot.
func (b *Broker) BackUpOffsets(ctx context.Context, group string) error {
	return b.offsets.BackUp(ctx, group)
}
