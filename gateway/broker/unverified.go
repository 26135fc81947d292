package broker

import (
	"context"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// unverifiedFile marks that the bucket may lack uploaded segments. docs/internals/format/checkpoints.md has the
// format.
const unverifiedFile = "copies-in-doubt"

// DoubtCopies makes the next broker on a data directory verify the uploads of all local segments,
// as is needed after the bucket was restored from a backup.
func DoubtCopies(files fsys.FS, dir string, now time.Time) error {
	return WriteStamp(files, dir+"/"+unverifiedFile, now)
}

// VerifyingCopies reports whether a partition awaits the verification that DoubtCopies requests.
func (b *Broker) VerifyingCopies(id tiers.PartitionID) bool {
	_, verified := b.verified.Load(id)
	return b.verifying.Load() && !verified
}

// verifyUploads performs the verification that DoubtCopies requests, and retries until it succeeds.
func (b *Broker) verifyUploads(ctx context.Context) {
	name := b.o.DataDir + "/" + unverifiedFile
	if at, err := ReadStamp(b.o.FS, name); err == nil && at.IsZero() {
		b.verifying.Store(false)
		return
	}
	b.o.Log.Info("checking that all uploaded local segments are still in the bucket, because this node took the bucket over")
	awaitTried(ctx, b.Catalog().slots())
	var rolled sync.Map
	for retry := pause.Doubling(time.Second, time.Minute); ; {
		// A roll waits for consolidation, which may need the space that verified partitions free.
		verified := b.verifyEach(ctx, &b.verified, lookForCopies)
		if b.verifyEach(ctx, &rolled, rollSealed) && verified {
			break
		}
		if !retry.Wait(ctx) {
			return
		}
	}
	b.verifying.Store(false)
	if err := b.o.FS.Remove(name); err != nil {
		b.o.Log.Warn("failed to remove the marker file that requests a check of uploaded segments; the check runs again at the next startup", "file", name, "err", err)
		return
	}
	b.o.Log.Info("checked the uploads of all local segments; those that the bucket lacks are uploaded again")
}

func lookForCopies(ctx context.Context, o *partition.Owner) error { return o.LookForCopies(ctx) }

// rollSealed starts the upload that replaces a partition's WAL objects, which the bucket may also lack.
func rollSealed(ctx context.Context, o *partition.Owner) error {
	if !o.Identity().Seal.Sealed() {
		return nil
	}
	return o.Roll(ctx)
}

// verifyEach runs a step for the partitions that are not done, and reports whether all are done.
func (b *Broker) verifyEach(
	ctx context.Context, done *sync.Map, step func(context.Context, *partition.Owner) error,
) bool {
	logAt, all := b.o.Log.Warn, true
	for _, t := range b.Catalog().Topics() {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			if _, ok := done.Load(id); ok {
				continue
			}
			o, err := b.OwnerByID(t.ID, p.Index)
			if err == nil {
				err = step(ctx, o)
			}
			if err == nil {
				done.Store(id, true)
				continue
			}
			logAt("verifying a partition's uploads failed and will be retried",
				"partition", tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String(), "err", err)
			logAt, all = b.o.Log.Debug, false
		}
	}
	return all
}
