package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/batch"
)

// standInVersion is the first version of Fetch whose responses get stand-ins. librdkafka has used it since 1.3, whereas
// kafka-go (version 10) and kafka-python 2.0 (version 4) would deliver a control batch to the application.
const standInVersion = 11

// failsOnEmptyBatches reports whether the client may misread a response that has only empty batches. kafka-python 2.0
// crashes, and kafka-go returns to offset 1 and delivers the log again. Java consumers need those batches to reach
// the end, but unlike kafka-go they use fetch sessions.
func failsOnEmptyBatches(req *kmsg.FetchRequest) bool {
	return req.Version <= 4 || req.Version == 10 && req.SessionEpoch == -1
}

// addStandIns puts a control batch at the last readable offset of each partition, if that offset has no record because
// of an erase request, a policy or an import (CMP-K12). librdkafka skips empty batches, but moves a consumer's position
// only with a record or a marker, so an application that waits for the position to reach the end would wait forever.
//
// The batch exists only in the response. The stored log, its replicas and its producer state know nothing of it.
func (f *fetching) addStandIns() {
	if f.version < standInVersion {
		return
	}
	for _, p := range f.pulls {
		if p.size > 0 {
			f.addStandIn(p)
		}
	}
}

func (f *fetching) addStandIn(p *pull) {
	piece := p.records[len(p.records)-1]
	var last batch.Batch
	for b, err := range batch.Split(piece) {
		last = b
		if err != nil {
			return
		}
	}
	if last.Next() != f.readable(p) {
		return
	}
	shortened, marker := batch.StandIn(last)
	if marker == nil {
		return
	}
	records := slices.Concat(p.records[:len(p.records)-1], [][]byte{piece[:len(piece)-len(last.Bytes)]}, shortened)
	size := p.size
	if shortened == nil {
		size -= len(last.Bytes)
	}
	if p.tail != nil { // the consumer needs none of these batches
		records, size = nil, 0
	}
	// Without room for the marker, the consumer stops before its offset and gets it with the next fetch.
	others := f.size - p.size
	if total := size + len(marker); total <= p.want.maxBytes && others+total <= f.maxBytes || others+size == 0 {
		records, size = append(records, marker), total
	}
	p.records, p.size, f.size = records, size, others+size
}
