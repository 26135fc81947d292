package local

import (
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers/batch"
)

// LoadProducers returns the producer state in a snapshot, for a log that is not on disk. An empty
// snapshot has no producers. place names the partition in errors.
func LoadProducers(place string, snapshot []byte, now time.Time) (*Producers, error) {
	p := newProducers(place)
	if len(snapshot) == 0 {
		return p, nil
	}
	return p, p.loadSnapshot(snapshot, now)
}

// Add records an appended data batch. A Log does this itself for its own producers.
func (p *Producers) Add(h batch.Header, now time.Time) { p.apply(h, marker{}, now) }

// Purge drops all offsets and keeps the sequence numbers. A Log does this itself for its own
// producers.
func (p *Producers) Purge() { p.purged() }

// Snapshot returns the state in the format of Kafka's .snapshot files.
func (p *Producers) Snapshot() []byte { return p.snapshot() }

// AbortMarkers returns one unstamped control batch for each open transaction, which aborts it.
//
// Deprecated: Build each marker with Marker.Batch.
func (p *Producers) AbortMarkers(now time.Time) ([][]byte, error) {
	var markers [][]byte
	for _, id := range slices.Sorted(maps.Keys(p.open)) {
		one := p.byID[id]
		b, err := Marker{ProducerID: id, Epoch: one.epoch, CoordinatorEpoch: one.coordinatorEpoch}.Batch(now)
		if err != nil {
			return nil, err
		}
		markers = append(markers, b)
	}
	return markers, nil
}
