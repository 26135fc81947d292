package dataset

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// largestConditional is the number of keys in the largest set that fits a conditional write.
const largestConditional = (remote.MaxConditional - headerSize - crcSize) / hashSize

func numbers(n int) *Set {
	b := NewBuilder()
	for i := range n {
		b.Add(strconv.AppendInt(nil, int64(i), 10))
	}
	return b.finish()
}

func storeIn(t *testing.T, b remote.Bucket) *Store {
	t.Helper()
	s := NewStore(func() (remote.Bucket, error) { return b, nil })
	t.Cleanup(s.Close)
	return s
}

func TestOneWriterTakesAnID(t *testing.T) {
	bucket := memory.New()
	var sets []*Set
	for i := range 8 {
		sets = append(sets, numbers(largestConditional-1+i))
	}
	var wg sync.WaitGroup
	for _, set := range sets {
		wg.Go(func() {
			err := ErrExists
			for id := 0; errors.Is(err, ErrExists); id++ {
				err = storeIn(t, bucket).Put(t.Context(), fmt.Sprint(id), set)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	sizes := map[int]bool{}
	for id := range sets {
		set, err := storeIn(t, bucket).Load(t.Context(), fmt.Sprint(id))
		if err != nil {
			t.Fatal(err)
		}
		sizes[set.Len()] = true
	}
	if len(sizes) != len(sets) {
		t.Errorf("the bucket has sets of the sizes %v, want all %d", sizes, len(sets))
	}
}

func TestInterruptedPutOfALargeSet(t *testing.T) {
	set, other := numbers(largestConditional+1), numbers(largestConditional+1)
	for write := range 2 {
		for _, applied := range []bool{false, true} {
			t.Run(fmt.Sprintf("write %d applied %v", write, applied), func(t *testing.T) {
				ctx, bucket := t.Context(), memory.New()
				bucket.Add(memory.Fault{Ops: memory.OpPut, Skip: write, Applied: applied, Err: remote.ErrUnavailable})
				if err := storeIn(t, bucket).Put(ctx, "x", set); !errors.Is(err, remote.ErrUnavailable) {
					t.Fatalf("Put: %v", err)
				}
				taken, whole := write == 1 || applied, write == 1 && applied
				s := storeIn(t, bucket)
				if _, err := s.Load(ctx, "x"); whole && err != nil || !whole && !errors.Is(err, ErrNotFound) {
					t.Errorf("Load: %v", err)
				}
				if taken {
					if all, err := s.List(ctx, ""); err != nil || len(all) != 1 || all[0].Reserved == whole {
						t.Errorf("List = %+v, %v", all, err)
					}
					if err := s.Put(ctx, "x", other); !errors.Is(err, ErrExists) {
						t.Errorf("another set with the same ID: %v", err)
					}
				}
				err := s.Put(ctx, "x", set)
				if stored, _ := bucket.Bytes(Prefix + "x"); err != nil || !bytes.Equal(stored, set.stored) {
					t.Errorf("a repeated Put stored %d bytes: %v", len(stored), err)
				}
			})
		}
	}
}
