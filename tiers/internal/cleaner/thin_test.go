package cleaner

import (
	"errors"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// oneGroup puts all records into the same group.
type oneGroup struct{ plugins.Compactor }

func (oneGroup) Levels() int                                       { return 1 }
func (oneGroup) Group(int, *plugins.Record, int64) ([]byte, error) { return []byte("g"), nil }
func (oneGroup) UseRanking(func(int, tiers.Offset) bool)           {}

func TestAbortedAndTrimmedRecordsDisplaceNoOther(t *testing.T) {
	timestamps := []int64{9, 2, 1, 9}
	read := func(visit func(batch.Batch) error) error {
		for i, at := range timestamps {
			b := batch.Builder{ProducerID: 1, Transactional: true}
			raw, err := b.Build([]batch.Record{{Offset: tiers.Offset(i), Timestamp: at}})
			if err == nil {
				h, _ := batch.Parse(raw)
				err = visit(batch.Batch{Header: h, Bytes: raw})
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	log := Log{
		Start: 1, Uncompacted: true, Segments: []Segment{{End: 4, Read: read}},
		Aborted: map[int64][]local.AbortedTxn{1: {{ProducerID: 1, First: 3, Last: 4}}},
	}
	found, err := log.rank(oneGroup{}, 1<<10)
	if err != nil || found.notLast(0, 1) || !found.notLast(0, 2) {
		t.Errorf("the ranking is %v: %v", found, err)
	}
}

func TestThinningPassesABatchThatWasGivenUp(t *testing.T) {
	b := batch.Builder{ProducerID: -1, Codec: batch.Gzip}
	raw, err := b.Build([]batch.Record{{Value: make([]byte, 2000)}})
	if err != nil {
		t.Fatal(err)
	}
	h, _ := batch.Parse(raw)
	read := func(visit func(batch.Batch) error) error { return visit(batch.Batch{Header: h, Bytes: raw}) }
	log := Log{Uncompacted: true, MaxBatchBytes: 1000, Segments: []Segment{{End: 1, Read: read}}}
	_, err = log.rank(oneGroup{}, 1<<10)
	if bad, ok := errors.AsType[*UndecodableError](err); !ok || bad.Header != h {
		t.Errorf("got %v, want an error that identifies the batch", err)
	}
	log.GivenUp = []batch.Header{h}
	if _, err := log.rank(oneGroup{}, 1<<10); err != nil {
		t.Errorf("after the batch was given up: %v", err)
	}
}
