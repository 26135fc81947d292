package gateway

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

func (c *Config) disklessSettings() []setting {
	d := &c.Diskless
	return []setting{
		choice("diskless.ack", (*string)(&d.Ack), []string{string(wal.AckCommitLog), string(wal.AckCommit)},
			"When a batch of an object-first topic is acknowledged. commit-log: once both the batch and the commit that assigns its offsets are in the bucket, so it survives the loss of the node. "+
				"commit: once the batch is in the bucket and its commit is in the control database, which saves one bucket request (two at format level 1); losing the control database can then lose up to one second of records."),
		duration("diskless.flush_interval", &d.FlushInterval, time.Millisecond, 10*time.Second, "Maximum time that a batch of an object-first topic is buffered before upload. Under light load, the node starts uploading a write-ahead log (WAL) object every 80% of this interval."),
		number("diskless.objects_per_second", &d.ObjectsPerSecond, 1, 1000, "Maximum rate at which write-ahead log (WAL) objects are uploaded early, before diskless.flush_interval ends. Early uploads happen only while 64 KiB, or five batches of one idempotent producer, are waiting, or a producer can send no more until it is acknowledged."),
		size("diskless.object_bytes", &d.ObjectBytes, 1<<10, "Size at which a write-ahead log (WAL) object of object-first records is uploaded immediately. Values above 256 MiB count as 256 MiB."),
		size("diskless.buffer_bytes", &d.BufferBytes, 1<<20, "Maximum bytes of object-first batches that are buffered and not yet acknowledged. At the limit, producers are slowed down."),
		size("diskless.cache_bytes", &d.CacheBytes, 1<<20, "Memory for caching recently written and read write-ahead log (WAL) objects of object-first topics."),
	}
}

// checkWALTakeOver rejects a take-over by a data directory that is older than the commit log. Its
// topics and segments would not match the WAL, whose offsets must not be assigned again.
func (n *Node) checkWALTakeOver(ctx context.Context, held control.ClaimRecord, known []string) error {
	store, ok := n.store.(control.SealStore)
	if justRebuilt := strings.HasPrefix(held.Instance, "rebuild-") && slices.Contains(known, held.Instance); !ok || justRebuilt {
		return nil
	}
	checkpoint, entries, err := store.ReadWAL(ctx, 0)
	if err != nil {
		return err
	}
	if behind, err := wal.Behind(ctx, n.bucket, checkpoint, entries); err != nil || !behind {
		return err
	}
	if r, err := wal.Recover(ctx, n.bucket); err != nil || r.Err() == nil && len(r.Partitions()) == 0 {
		return err // the commit log has only committed offsets, which a take-over discards
	}
	return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir, "the bucket has object-first records that "+
		"this data directory's metadata lacks: run `strandline recover` to add them"))
}
