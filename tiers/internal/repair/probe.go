package repair

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
)

// probesAtOnce is how many remote segments of a partition are checked concurrently.
const probesAtOnce = 32

// probe checks the objects of a remote segment. It changes nothing.
func (p *Pass) probe(ctx context.Context, row tiers.RemoteSegment, deep bool) error {
	err := upload.Check(ctx, p.Cache.Bucket(), row)
	if err == nil && deep {
		err = upload.CheckRecords(ctx, p.Cache.Bucket(), row)
	}
	return err
}

// probePage checks the remote segments of the next page concurrently, and records the intact ones in
// p.intact. The others are checked again one at a time, because a repair can depend on earlier ones.
// It fails only if the bucket does.
func (p *Pass) probePage(ctx context.Context, targets []verifyTarget, deep func(verifyTarget) bool) error {
	probes, ctx := errgroup.WithContext(ctx)
	probes.SetLimit(probesAtOnce)
	var mu sync.Mutex
	p.intact = map[tiers.SegmentID]bool{}
	v, segments, bytes := p.Latest(), 0, int64(0)
	for _, t := range targets {
		if segments >= verifyPageSegments || bytes >= verifyPageBytes || v.Err != nil {
			break
		}
		remote, whole := t.row != nil && v.ServesRow(*t.row), deep(t)
		if remote || t.row == nil && whole {
			segments++
		}
		if whole {
			bytes += t.size
		}
		if !remote {
			continue
		}
		probes.Go(func() error {
			err := p.probe(ctx, *t.row, whole)
			if err != nil && !fault.InObject(err) {
				return p.failed(t, err)
			}
			mu.Lock()
			defer mu.Unlock()
			p.intact[t.row.ID] = err == nil
			return nil
		})
	}
	return probes.Wait()
}

func (p *Pass) failed(t verifyTarget, err error) error {
	return tiers.E(fault.WriteKind(err), opVerify, p.Latest().Place, "segment [%d,%d): %w", t.base, t.end, err)
}
