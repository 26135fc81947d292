package main

// A listing shows an object in one of Intelligent-Tiering's archive tiers like any other of that class, and only
// HEAD tells them apart. That is a request for each object, which a move and a check can afford but a round cannot.

import (
	"context"
	"errors"
	"iter"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	tierBatch    = 256 // listed objects that wait for their tiers together
	tierRequests = 32  // in flight
)

// tieredBucket lists our objects in Intelligent-Tiering with the storage class that Stat reports.
type tieredBucket struct {
	remote.Bucket

	classes sync.Map // by key, because a command lists an object more than once
}

func withArchiveTiers(b remote.Bucket) remote.Bucket { return &tieredBucket{Bucket: b} }

func (b *tieredBucket) List(ctx context.Context, options remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		var batch []remote.Object
		flush := func() bool {
			if err := b.resolve(ctx, batch); err != nil {
				yield(remote.Object{}, err)
				return false
			}
			for _, o := range batch {
				if !yield(o, nil) {
					return false
				}
			}
			batch = batch[:0]
			return true
		}
		for o, err := range b.Bucket.List(ctx, options) {
			if err != nil {
				yield(o, err)
				return
			}
			batch = append(batch, o)
			if (len(batch) == tierBatch || !hidesTier(batch[0])) && !flush() {
				return
			}
		}
		flush()
	}
}

func hidesTier(o remote.Object) bool {
	return o.StorageClass == "INTELLIGENT_TIERING" && backup.OwnKey(o.Key)
}

// resolve replaces the storage class of the objects that are in an archive tier.
func (b *tieredBucket) resolve(ctx context.Context, objects []remote.Object) error {
	var requests errgroup.Group
	requests.SetLimit(tierRequests)
	for i := range objects {
		o := &objects[i]
		if !hidesTier(*o) {
			continue
		}
		if class, ok := b.classes.Load(o.Key); ok {
			o.StorageClass, _ = class.(string)
			continue
		}
		requests.Go(func() error {
			head, err := b.Stat(ctx, o.Key)
			if err != nil && !errors.Is(err, remote.ErrNotFound) { // a live bucket changes during the listing
				return err
			}
			if remote.Archived(head.StorageClass) {
				o.StorageClass = head.StorageClass
			}
			b.classes.Store(o.Key, o.StorageClass)
			return nil
		})
	}
	return requests.Wait()
}
