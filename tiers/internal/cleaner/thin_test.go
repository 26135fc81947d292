package cleaner

import (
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
