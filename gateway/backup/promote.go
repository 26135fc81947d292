package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote"
)

// activate makes a backup a live bucket with the given claim, and returns the claim's ETag. Until that last
// write it is still a backup of the same round, so it can be repeated.
func activate(ctx context.Context, l *lease, h head, inv inventory, claim []byte) (etag string, _ error) {
	b, leftovers := l.bucket, []string{h.state.List}
	err := l.hold(ctx, func(ctx context.Context) error {
		var unlisted []string
		for key := range inv.unlisted {
			if _, damaged := slices.BinarySearch(inv.lacking, key); !damaged { // a repair may salvage those
				unlisted = append(unlisted, key)
			}
		}
		for _, e := range inv.present {
			if e.Spare {
				unlisted = append(unlisted, e.stored())
			}
		}
		if err := b.Delete(ctx, unlisted...); err != nil {
			return fmt.Errorf("delete the objects of an unfinished round: %w", err)
		}
		for _, e := range inv.present {
			if e.Staged == "" || e.Spare {
				continue
			}
			var content buffer
			if _, err := fetch(ctx, b, e.Staged, io.NewOffsetWriter(&content, 0)); err != nil {
				return err
			}
			if err := put(ctx, b, e.Key, &content, e); err != nil {
				return err
			}
			leftovers = append(leftovers, e.Staged)
		}
		return nil
	})
	if err == nil {
		etag, err = l.replace(ctx, claim)
	}
	if err == nil {
		_ = b.Delete(ctx, leftovers...) // no node reads them
	}
	return etag, err
}

// Promote returns the bucket b of a backup as a rebuild needs it. It has the claim of the last round, and
// taking that claim makes it live. A rebuild that refuses before then leaves the backup as it was.
// waiting is called before a wait for the lease of a killed copy.
func (s *Source) Promote(b remote.Bucket, waiting func(time.Duration)) remote.Bucket {
	return &promotion{Bucket: b, source: s, waiting: waiting}
}

type promotion struct {
	remote.Bucket
	source  *Source
	waiting func(time.Duration)
	live    atomic.Bool
}

func (p *promotion) current() remote.Bucket {
	if p.live.Load() {
		return p.Bucket
	}
	return p.source
}

func (p *promotion) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	return p.current().Get(ctx, key, r)
}

func (p *promotion) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return p.current().List(ctx, o)
}

func (p *promotion) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	if p.live.Load() {
		return p.Bucket.Put(ctx, key, body, o)
	}
	if key != control.ClaimKey {
		return remote.Object{}, refuse(p, "%s cannot be written before the backup is live", key)
	}
	r, err := body.Open(0, body.Size())
	if err != nil {
		return remote.Object{}, err
	}
	claim, err := io.ReadAll(r)
	out := remote.Object{Key: key, Size: body.Size()}
	if err = errors.Join(err, r.Close()); err == nil {
		out.ETag, err = p.activate(ctx, claim)
	}
	p.live.Store(err == nil)
	return out, err
}

func (p *promotion) activate(ctx context.Context, claim []byte) (string, error) {
	h, err := readHead(ctx, p.Bucket)
	if err != nil {
		return "", err
	}
	if h.state.List != p.source.head.state.List {
		return "", refuse(p, "the backup changed while it was read: stop `strandline bucket copy`, and try again")
	}
	l, err := acquire(ctx, p.Bucket, h, rand.Text(), DefaultLease, p.waiting)
	if err != nil {
		return "", err
	}
	defer l.release()
	inv, err := takeInventory(ctx, p.Bucket, h, p.source.inventory.present) // a copy may have written until now
	if err != nil {
		return "", err
	}
	inv.lacking = p.source.inventory.lacking
	return activate(ctx, l, h, inv, claim)
}
