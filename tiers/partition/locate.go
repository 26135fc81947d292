package partition

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Location is the leader's answer to a fetch, without the records. Another node reads them through
// a NearbyReader.
type Location = read.Location

// Locate checks a read as Read does, and returns where its records are.
func (o *Owner) Locate(ctx context.Context, r ReadRequest) (Location, error) {
	return o.reader.Locate(ctx, read.Request(r))
}

// NearbyReader reads records that the leader has located, from this node's replica or the bucket.
type NearbyReader struct{ nearby read.Nearby }

// NewNearbyReader returns a reader for a partition that this node does not lead. replica may be nil.
func NewNearbyReader(id Identity, deps Deps, replica *Owner) *NearbyReader {
	n := read.Nearby{Epoch: id.Epoch, Place: id.Name.String(), Cache: deps.Cache, Metrics: deps.Metrics.collectors()}
	if replica != nil {
		n.Replica = replica.reader
	}
	if deps.WAL != nil && id.Seal.Sealed() {
		n.WAL = deps.WAL.Writer(wal.Partition{ID: id.ID, Gen: id.Gen, Topic: id.Name.Topic, Seal: id.Seal})
	}
	return &NearbyReader{n}
}

// Cached reports whether the record at offset o can be read without a request to the bucket.
func (n *NearbyReader) Cached(l *Location, o tiers.Offset) bool { return n.nearby.Cached(l, o) }

// Read returns whole batches from an offset that l covers, and the aborted transactions among them.
// After any error but TimedOut, the leader may still be able to serve the read.
func (n *NearbyReader) Read(ctx context.Context, l *Location, r ReadRequest) ([]byte, []local.AbortedTxn, error) {
	return n.nearby.Read(ctx, l, read.Request(r))
}
