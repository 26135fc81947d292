package simulation

// The database and the bucket as one process reaches them.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

var errKilled = errors.New("the process was killed")

// travel carries a request or a response between the process and a service. A paused process does
// not notice that ctx has ended.
func (p *process) travel(ctx context.Context, service string, latency time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sleep(ctx, latency)
	defer context.AfterFunc(p.life, cancel)()
	err := p.w.net.Await(ctx, p.name, service)
	for p.pauses.Load() > 0 && sleep(p.life, 50*time.Millisecond) {
	}
	if p.life.Err() != nil {
		return errKilled
	}
	return err
}

// slowed returns a service's latency in this run.
func (w *world) slowed(usual time.Duration) time.Duration {
	if w.busy {
		return 3 * usual
	}
	return usual
}

// databasePatience is how long the PostgreSQL store tries to begin an operation.
const databasePatience = 30 * time.Second

// transact runs a database operation, and fails as the PostgreSQL store does: it waits for an
// unreachable database, and leaves the outcome of a commit unknown only if ctx ends.
func (p *process) transact(ctx context.Context, op string, apply func() error) error {
	latency := func() time.Duration {
		if p.w.databaseSlow.Load() > 0 && p.dice.oneIn(8) {
			return p.dice.between(0, lease)
		}
		return p.w.slowed(p.dice.between(200*time.Microsecond, 2*time.Millisecond))
	}
	bounded, cancel := context.WithTimeout(ctx, databasePatience)
	defer cancel()
	if err := p.travel(bounded, databaseHost, latency()); err != nil {
		return tiers.E(tiers.TimedOut, op, databaseHost, "the control database is unavailable: %w", err)
	}
	result := apply()
	if err := p.travel(ctx, databaseHost, latency()); err != nil {
		p.w.saw("database response lost")
		return tiers.E(tiers.RemoteUnavailable, op, databaseHost, "the commit was not confirmed: %w", err)
	}
	return result
}

// bucketClient subjects a process's requests to latency and faults.
type bucketClient struct {
	remote.Bucket
	p *process
}

var errWriteUnconfirmed = fmt.Errorf("%w: %w", remote.ErrUnknownOutcome, remote.ErrUnavailable)

// call runs f on the store. lost is the error for a response that does not arrive.
func call[T any](ctx context.Context, b bucketClient, op, key string, lost error, f func() (T, error)) (T, error) {
	w := b.p.w
	leg := func() error {
		latency := w.slowed(b.p.dice.between(time.Millisecond, 20*time.Millisecond))
		if w.bucketSlow.Load() > 0 {
			latency *= 20
		}
		err := b.p.travel(ctx, bucketHost, latency)
		metadata := strings.HasPrefix(key, "cluster/change/") || strings.HasPrefix(key, "cluster/snapshot/")
		refused := w.bucketRefuses.Load() > 0 || w.changesRefused.Load() && metadata
		if err == nil && (refused || w.bucketFlaky.Load() > 0 && b.p.dice.oneIn(4)) {
			err = errors.New("connection reset")
		}
		return err
	}
	var none T
	if err := leg(); err != nil {
		return none, remote.Fail(op, key, fmt.Errorf("%w: %w", remote.ErrUnavailable, err))
	}
	result, failure := f()
	if err := leg(); err != nil {
		w.saw("bucket response lost")
		return none, remote.Fail(op, key, fmt.Errorf("%w: %w", lost, err))
	}
	return result, failure
}

func (b bucketClient) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	return call(ctx, b, "put", key, errWriteUnconfirmed, func() (remote.Object, error) {
		return b.Bucket.Put(ctx, key, body, o)
	})
}

func (b bucketClient) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	var object remote.Object
	body, err := call(ctx, b, "get", key, remote.ErrUnavailable, func() (body io.ReadCloser, err error) {
		body, object, err = b.Bucket.Get(ctx, key, r)
		return body, err
	})
	return body, object, err
}

func (b bucketClient) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	return call(ctx, b, "read", key, remote.ErrUnavailable, func() (int, error) {
		return b.Bucket.ReadAt(ctx, key, dst, off)
	})
}

func (b bucketClient) Stat(ctx context.Context, key string) (remote.Object, error) {
	return call(ctx, b, "stat", key, remote.ErrUnavailable, func() (remote.Object, error) {
		return b.Bucket.Stat(ctx, key)
	})
}

func (b bucketClient) Delete(ctx context.Context, keys ...string) error {
	_, err := call(ctx, b, "delete", "", errWriteUnconfirmed, func() (struct{}, error) {
		return struct{}{}, b.Bucket.Delete(ctx, keys...)
	})
	return err
}

func (b bucketClient) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		page, err := call(ctx, b, "list", o.Prefix, remote.ErrUnavailable, func() (page []remote.Object, _ error) {
			for object, err := range b.Bucket.List(ctx, o) {
				if err != nil {
					return nil, err
				}
				segment := strings.HasPrefix(object.Key, remote.TopicsPrefix) && !object.IsPrefix
				if segment && object.Modified.Unix() < b.p.w.agedBefore.Load() {
					object.Modified = object.Modified.Add(-48 * time.Hour)
				}
				page = append(page, object)
			}
			return page, nil
		})
		if err != nil {
			yield(remote.Object{}, err)
		}
		for _, object := range page {
			if !yield(object, nil) {
				return
			}
		}
	}
}
