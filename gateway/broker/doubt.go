package broker

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// doubtFile says that the bucket may lack copies that rows name. It goes once they were
// looked for. docs/format/checkpoints.md has the format.
const doubtFile = "copies-in-doubt"

// DoubtCopies has the next broker of a data directory look once for the copies of all that
// is on its disk: the bucket may have come back from a backup.
func DoubtCopies(files fsys.FS, dir string, now time.Time) error {
	return WriteStamp(files, dir+"/"+doubtFile, now)
}

// lookForCopies does that, however many tries and starts it takes.
func (b *Broker) lookForCopies(ctx context.Context) {
	name := b.o.DataDir + "/" + doubtFile
	if at, err := ReadStamp(b.o.FS, name); err == nil && at.IsZero() {
		return
	}
	b.o.Log.Info("looking in the bucket for the copies of all that is on disk, since the bucket was taken over")
	awaitTried(ctx, b.Catalog().slots())
	seen := map[tiers.PartitionID]bool{}
	for rest := time.Second; !b.seeCopies(ctx, seen); rest = min(2*rest, time.Minute) {
		if !pause(ctx, rest) {
			return
		}
	}
	if err := b.o.FS.Remove(name); err != nil {
		b.o.Log.Warn("the copies are looked for again after the next start", "file", name, "err", err)
		return
	}
	b.o.Log.Info("looked for the copies of all that is on disk: those that were missing are made again")
}

// seeCopies reports whether the copies of all partitions were looked for.
func (b *Broker) seeCopies(ctx context.Context, seen map[tiers.PartitionID]bool) bool {
	all := true
	for _, t := range b.Catalog().Topics() {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			if seen[id] {
				continue
			}
			o, err := b.OwnerByID(t.ID, p.Index)
			if err == nil && p.Seal.Sealed() {
				err = o.Roll(ctx) // the bucket may also lack WAL objects, which the upload replaces
			}
			if err == nil {
				err = o.LookForCopies(ctx)
			}
			if seen[id] = err == nil; err != nil {
				b.o.Log.Debug("copies are still to be looked for", "topic", t.Name, "partition", p.Index, "err", err)
				all = false
			}
		}
	}
	return all
}
