package remote_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestCacheInTrouble: with little memory, readers continue, seek, cancel and return, while the
// store's requests are slow, fail, break off and flip bits. Reads are correct, the memory
// accounting is exact, and all readers are served once the store recovers.
func TestCacheInTrouble(t *testing.T) {
	t.Parallel()
	seeds := uint64(10)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 1))
				b := memory.New()
				var segs []tiers.RemoteSegment
				var all [][]byte
				for i := range 6 {
					records, m := sample(remote.ChunkSize*(1+i) + 1000*i)
					m.Segment.ID[0], m.Segment.Base, m.Segment.End = byte(i), tiers.Offset(1000*i), tiers.Offset(1000*(i+1))
					m.Segment.Epochs = tiers.Lineage{{Epoch: 3, Start: m.Segment.Base}}
					segs, all = append(segs, upload(t, b, records, m)), append(all, records)
				}
				c := remote.NewCache(b, remote.CacheOptions{Bytes: int64(4+rng.IntN(12)) * remote.ChunkSize, Concurrency: 1 + rng.IntN(6), FetchTimeout: 5 * time.Second})
				defer c.Close()
				var faults sync.WaitGroup
				faults.Go(func() {
					for range 60 {
						f := memory.Fault{Ops: memory.OpRead, Skip: rng.IntN(5)}
						switch rng.IntN(5) {
						case 0:
							f.Err = remote.ErrUnavailable
						case 1:
							f.Flip, f.FlipAt = true, rng.Int64N(300)
						case 2:
							f.Cut, f.CutAfter = true, rng.Int64N(2*remote.ChunkSize)
						default:
							hold := make(chan struct{})
							time.AfterFunc(time.Duration(rng.IntN(8000))*time.Millisecond, func() { close(hold) })
							f.Hold = hold
						}
						b.Add(f)
						time.Sleep(time.Duration(rng.IntN(300)) * time.Millisecond)
					}
				})
				check := func(ctx context.Context, k int, off int64, n int, ahead bool) (int, error) {
					buf := make([]byte, n)
					read := c.ReadAt
					if ahead {
						read = func(ctx context.Context, seg tiers.RemoteSegment, dst []byte, off int64) (int, error) {
							return c.ReadOn(ctx, seg, dst, off, following(segs))
						}
					}
					got, err := read(ctx, segs[k], buf, off)
					if !bytes.Equal(buf[:got], all[k][off:off+int64(got)]) {
						t.Errorf("wrong bytes of segment %d at %d", k, off)
					}
					if errors.Is(err, io.EOF) {
						err = nil
					}
					return got, err
				}
				var readers sync.WaitGroup
				for r := range 8 {
					rng := rand.New(rand.NewPCG(seed, uint64(r)+2))
					readers.Go(func() {
						k, off := rng.IntN(len(segs)), int64(0)
						for range 60 {
							ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+rng.IntN(1000))*time.Millisecond)
							got, err := check(ctx, k, off, 1+rng.IntN(3*remote.ChunkSize), r%4 > 0)
							cancel()
							if off += int64(got); err == nil && off >= segs[k].Size || rng.IntN(20) == 0 {
								k, off = (k+1)%len(segs), 0
							}
							if rng.IntN(10) == 0 {
								time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
							}
						}
					})
				}
				readers.Wait()
				faults.Wait()
				b.Clear()
				time.Sleep(time.Minute)
				synctest.Wait()
				if err := c.Books(); err != nil {
					t.Error(err)
				}
				start := time.Now()
				for k := range segs {
					if _, err := check(t.Context(), k, 0, int(segs[k].Size), true); err != nil {
						t.Error(err)
					}
				}
				if took := time.Since(start); took > 5*time.Second {
					t.Errorf("it took %v when all was well again", took)
				}
			})
		})
	}
}
