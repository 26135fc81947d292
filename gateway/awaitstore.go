package gateway

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	storeRetry     = 250 * time.Millisecond
	storeProbeTime = 10 * time.Second // of one request
)

// awaitStore lets a first start wait for the object store. A node that has used a bucket may be able to start
// without one, unless auto_rebuild needs the bucket at every start.
func (n *Node) awaitStore(ctx context.Context) error {
	if n.usedBucket() && !n.c.AutoRebuild {
		return nil
	}
	return n.awaitResponse(ctx)
}

// awaitResponse waits for an object store that is starting at the same time as the node. Any response of a working
// store ends the wait, and the following steps judge it.
func (n *Node) awaitResponse(ctx context.Context) (err error) {
	if n.d.StoreWait <= 0 {
		return nil
	}
	b := n.d.Bucket
	if b == nil {
		if !strings.HasPrefix(n.c.Bucket, "s3:") {
			return nil
		}
		if b, err = OpenBucket(ctx, n.c); err != nil {
			return err
		}
		defer func() { _ = b.Close() }() // closes idle connections only
	}
	began := time.Now()
	for first := true; ; first = false {
		err := listOnce(ctx, b)
		if !errors.Is(err, remote.ErrUnavailable) && !errors.Is(err, remote.ErrThrottled) {
			return nil
		}
		if first {
			n.d.Log.Warn("waiting for the object store", "bucket", b.String(), "at_most", n.d.StoreWait.String(),
				"err", probeError{err})
		}
		if time.Since(began) >= n.d.StoreWait || !pause.For(ctx, storeRetry) {
			return bucketError("start", b, err)
		}
	}
}

func listOnce(ctx context.Context, b remote.Bucket) error {
	ctx, cancel := context.WithTimeout(ctx, storeProbeTime)
	defer cancel()
	for _, err := range b.List(ctx, remote.ListOptions{Prefix: remote.SelfTestPrefix}) {
		return err
	}
	return nil
}
