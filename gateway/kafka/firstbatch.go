package kafka

import (
	"sync"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// maxFirstBatches limits the number of rejections that a connection remembers.
const maxFirstBatches = 1024

// firstBatches keeps an idempotent producer's batches from overtaking its first one.
//
// A partition accepts any sequence from an unknown producer. If it rejects sequence 0 and then
// becomes available, the next batch in flight would be written first, and every retry of
// sequence 0 would be out of order. The connection therefore gives the following batches the
// same retriable error, until the producer starts to retry.
type firstBatches struct {
	mu       sync.Mutex
	rejected map[wantedKey]rejectedBatch
}

type rejectedBatch struct {
	header batch.Header // of the newest rejected batch
	err    error
}

// observe records the outcome of a write and returns it.
func (f *firstBatches) observe(w *write, err error) error {
	if err == nil || w.header.ProducerID < 0 || w.header.BaseSequence != 0 {
		return err
	}
	if k := tiers.KindOf(err); k != tiers.NotLeader && k != tiers.NotEnoughReplicas && k != tiers.StorageFailed &&
		k != tiers.ConcurrentTransactions {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rejected == nil || len(f.rejected) >= maxFirstBatches {
		f.rejected = map[wantedKey]rejectedBatch{}
	}
	f.rejected[w.key] = rejectedBatch{w.header, err}
	return err
}

// admit fails if the write follows a rejected first batch that has not been retried.
func (f *firstBatches) admit(w *write) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.rejected[w.key]
	if !ok || r.header.ProducerID != w.header.ProducerID {
		return nil
	}
	if r.header.ProducerEpoch != w.header.ProducerEpoch || w.header.BaseSequence <= r.header.BaseSequence {
		delete(f.rejected, w.key)
		return nil
	}
	f.rejected[w.key] = rejectedBatch{w.header, r.err}
	return r.err
}

// producerHeader returns the header of a batch, or one without a producer if it is malformed.
func producerHeader(data []byte) batch.Header {
	h, err := batch.Parse(data)
	if err != nil {
		return batch.Header{ProducerID: -1}
	}
	return h
}
