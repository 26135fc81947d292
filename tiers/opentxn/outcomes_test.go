package opentxn

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A segment [0,3) records an abort at offset 4 without its epoch, and its uploader's epoch has no record in the log.
func TestAbortWithoutAnEpoch(t *testing.T) {
	const producer = 7
	at := func(o tiers.Offset, b []byte, err error) batch.Batch {
		if err != nil {
			t.Fatal(err)
		}
		batch.Stamp(b, o, 0)
		h, _ := batch.Parse(b)
		return batch.Batch{Header: h, Bytes: b}
	}
	marker := func(o tiers.Offset, commit bool) batch.Batch {
		b, err := local.Marker{ProducerID: producer, Commit: commit}.Batch(time.Time{})
		return at(o, b, err)
	}
	record := func(o tiers.Offset) batch.Batch {
		b, err := batch.Builder{ProducerID: producer, Transactional: true}.Build([]batch.Record{{}})
		return at(o, b, err)
	}
	producers := load(nil)
	producers.Add(record(1).Header, time.Time{})
	producers.Decide([]local.Outcome{{ProducerID: producer, Marker: 4}})
	named := Named{Segment: tiers.RemoteSegment{End: 3, CopierEpoch: 1}, Served: 3, Snapshot: producers.Snapshot()}

	for name, test := range map[string]struct {
		later    []batch.Batch // nil if they are unreadable
		removing bool
		aborts   int
		err      error
	}{
		"in its place":            {later: []batch.Batch{record(3), marker(4, false), marker(5, true)}, aborts: 1},
		"given up":                {later: []batch.Batch{at(3, batch.Gap(3, 5, 0), nil)}, aborts: 1},
		"given up before":         {later: []batch.Batch{at(3, batch.Gap(3, 4, 0), nil), record(4), record(5)}, aborts: 1},
		"an earlier commit":       {later: []batch.Batch{marker(3, true), record(4), record(5)}},
		"a later marker":          {later: []batch.Batch{record(3), record(4), marker(5, true)}},
		"unreadable":              {aborts: 1},
		"unreadable, for removal": {removing: true, err: remote.ErrNotFound},
	} {
		log := Cached(nil, nil, remoteindex.Truth{Lineage: tiers.Lineage{{Epoch: 0}}, Bound: 9})
		log.Removing = test.removing
		log.Scan = func(_ context.Context, offsets local.Range, visit func(batch.Batch) error) error {
			for _, b := range test.later {
				if b.Next() <= offsets.From {
					continue
				}
				if err := visit(b); err != nil {
					return err
				}
			}
			return remote.ErrNotFound
		}
		aborts, err := log.Aborts(t.Context(), named, 3)
		if len(aborts) != test.aborts || !errors.Is(err, test.err) {
			t.Errorf("%s: got %v (%v), want %d aborts (%v)", name, aborts, err, test.aborts, test.err)
		}
	}
}
