package broker

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/internal/pause"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// unverifiedFile marks that the bucket may lack uploaded segments. docs/internals/format/checkpoints.md has the
// format.
const unverifiedFile = "copies-in-doubt"

// DoubtCopies makes the next broker on a data directory verify the uploads of all local segments,
// as is needed after the bucket was restored from a backup.
func DoubtCopies(files fsys.FS, dir string, now time.Time) error {
	return WriteStamp(files, dir+"/"+unverifiedFile, now)
}

// VerifyingCopies reports whether the verification that DoubtCopies requests is unfinished.
func (b *Broker) VerifyingCopies() bool { return b.verifying.Load() }

// verifyUploads performs the verification that DoubtCopies requests, and retries until it succeeds.
func (b *Broker) verifyUploads(ctx context.Context) {
	name := b.o.DataDir + "/" + unverifiedFile
	if at, err := ReadStamp(b.o.FS, name); err == nil && at.IsZero() {
		b.verifying.Store(false)
		return
	}
	b.o.Log.Info("checking that all uploaded local segments are still in the bucket, because this node took the bucket over")
	awaitTried(ctx, b.Catalog().slots())
	seen := map[tiers.PartitionID]bool{}
	for retry := pause.Doubling(time.Second, time.Minute); !b.verifyPartitions(ctx, seen); {
		if !retry.Wait(ctx) {
			return
		}
	}
	b.verifying.Store(false)
	if err := b.o.FS.Remove(name); err != nil {
		b.o.Log.Warn("failed to remove the marker file that requests a check of uploaded segments; the check runs again at the next startup", "file", name, "err", err)
		return
	}
	b.o.Log.Info("finished checking local segments against the bucket; missing segments will be uploaded again")
}

// verifyPartitions reports whether all partitions have been verified.
func (b *Broker) verifyPartitions(ctx context.Context, seen map[tiers.PartitionID]bool) bool {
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
				b.o.Log.Debug("verifying a partition's uploads failed and will be retried", "partition", tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String(), "err", err)
				all = false
			}
		}
	}
	return all
}
