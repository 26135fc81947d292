package broker

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	finalUploads        = 32 // partitions that UploadDiskOnly uploads concurrently
	finalUploadFailures = 8  // consecutive bucket errors after which it starts no more uploads
	finalUploadsLogged  = 20 // maximum number of partitions named in the log
)

// closeAllowance is the time that UploadDiskOnly leaves for each partition that it does not reach. Close must sync
// and index their active segments, which cannot be interrupted, before it writes the final snapshot.
const closeAllowance = 2 * time.Millisecond

// owners returns the owners of the open partitions.
func (h *host) owners() (out []*partition.Owner) {
	for _, s := range h.catalog.Load().slots() {
		if o := s.state.Load().owner; o != nil {
			out = append(out, o)
		}
	}
	return out
}

// Owners returns the owners of this node's open replicas, including followers.
func (b *Broker) Owners() []*partition.Owner { return b.host.owners() }

// DiskOnly sums the records that are not in the bucket, for topics with and without remote storage.
func (b *Broker) DiskOnly() (tiered, untiered partition.DiskOnly) {
	for _, o := range b.host.owners() {
		if o.RemoteStorage() {
			tiered.Add(o.DiskOnly())
		} else {
			untiered.Add(o.DiskOnly())
		}
	}
	return tiered, untiered
}

// UploadDiskOnly uploads the active segments before Close. It uses at most three quarters of the
// time that ctx has left, and less if many partitions remain. Failed uploads are logged and resume at the next startup.
func (b *Broker) UploadDiskOnly(ctx context.Context) {
	if b.Fenced() != nil {
		return
	}
	ctx, cancel := shareOfDeadline(ctx, 0.75)
	defer cancel()
	owners, sizes := b.host.owners(), map[*partition.Owner]int64{}
	for _, o := range owners {
		sizes[o] = o.DiskOnly().Bytes
	}
	// Small partitions go first: they often hold configuration, and large ones may not finish.
	slices.SortStableFunc(owners, func(x, y *partition.Owner) int { return cmp.Compare(sizes[x], sizes[y]) })
	var g errgroup.Group
	var failures atomic.Int32
	g.SetLimit(finalUploads)
	deadline, limited := ctx.Deadline()
	mostAllowed := time.Until(deadline) / 2
	cutoff := time.AfterFunc(math.MaxInt64, cancel)
	defer cutoff.Stop()
	for i, o := range owners {
		if limited {
			cutoff.Reset(time.Until(deadline) - min(mostAllowed, time.Duration(len(owners)-i)*closeAllowance))
		}
		g.Go(func() error {
			if ctx.Err() != nil || failures.Load() >= finalUploadFailures {
				return ctx.Err()
			}
			err := b.uploadBeforeStop(ctx, o)
			if err == nil {
				failures.Store(0)
			} else if tiers.KindOf(err) == tiers.RemoteUnavailable {
				failures.Add(1)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		b.o.Log.Warn("failed to upload all segments before shutdown", "out_of_time", ctx.Err() != nil, "err", err)
	}
}

// uploadBeforeStop waits for the next owner only during a switch, whose pending phase allows no upload. Other
// owners that have ended may have no successor, and would use up the time of the remaining partitions.
func (b *Broker) uploadBeforeStop(ctx context.Context, o *partition.Owner) error {
	if !b.row(o.Identity().Name).Seal.Switching() {
		return o.UploadDiskOnly(ctx)
	}
	return b.AcrossEpochs(ctx, o, func(o *partition.Owner) error { return o.UploadDiskOnly(ctx) })
}

// logDiskOnly reports the records of topics with remote storage that the bucket lacks at shutdown.
func (h *host) logDiskOnly() {
	var sum partition.DiskOnly
	var names []string
	for _, o := range h.owners() {
		if d := o.DiskOnly(); d.Bytes > 0 && o.RemoteStorage() && o.Identity().Leads() {
			sum.Add(d)
			names = append(names, o.Identity().Name.String())
		}
	}
	if len(names) > 0 {
		h.o.Log.Warn("some records were not uploaded and exist only on local disk; keep the data directory", "bytes", sum.Bytes, "oldest_append_time", sum.Oldest.UTC(),
			"partitions", len(names), "first_partitions", names[:min(len(names), finalUploadsLogged)])
	}
}

// shareOfDeadline returns a context that ends after a share of the time that ctx has left.
func shareOfDeadline(ctx context.Context, share float64) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Duration(share*float64(time.Until(deadline))))
}
