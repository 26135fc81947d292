package importer

import (
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/batch"
)

const magicAt = 16 // the position of the format version in every message format

var errMalformed = errors.New("the records are malformed")

// errIncomplete means that the input ends within a batch.
var errIncomplete = errors.New("the batch is incomplete")

// parseHeader parses the start of a batch of format 2.
func parseHeader(b []byte) (batch.Header, error) {
	if len(b) < batch.HeaderSize {
		return batch.Header{}, errIncomplete
	}
	h, err := batch.Parse(b)
	switch {
	case err != nil:
	case h.Magic != 2:
		err = fmt.Errorf("unknown message format %d", h.Magic)
	case h.Size() > client.MaxImportBytes:
		err = fmt.Errorf("the batch has %d bytes, and the limit is %d", h.Size(), client.MaxImportBytes)
	}
	return h, err
}

// The types of transaction markers. Other control records do not end a transaction.
const (
	abortMarker = iota
	commitMarker
	noMarker
)

func markerOf(b batch.Batch) (marker int, err error) {
	marker = noMarker
	if !b.Control() || b.Count == 0 {
		return marker, nil
	}
	err = batch.NewDecoder(0).Records(b.Bytes, func(r batch.Record) bool {
		if len(r.Key) >= 4 && r.Key[2] == 0 && r.Key[3] < noMarker {
			marker = int(r.Key[3])
		}
		return false
	})
	return marker, err
}
