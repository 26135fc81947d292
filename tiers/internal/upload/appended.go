package upload

import (
	"io"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
	"github.com/strandline-io/strandline/tiers/remote"
)

// minAverageBatch is the batch size below which reading each header costs more than reading everything.
const minAverageBatch = 8 << 10

// sumHeaders is sumRecords for a segment whose checksums were computed as it was appended. It reads
// only the batch headers, so that the upload reads the records once.
//
// It checks as much as sumRecords. The CRCs in the headers imply a CRC of the whole segment, which
// equals the appended one only if every batch was intact when it was written. The object store then
// compares that CRC with the bytes that it receives, which detects any later damage.
//
// If ok is false, walk.each was not called, and the caller must use sumRecords.
func sumHeaders(r io.ReaderAt, appended crcjoin.Chunks, walk batchWalk) (sums recordSums, ok bool) {
	const sample = 64 // batches before their average counts
	var headers []batch.Header
	each := walk.each
	walk.each = func(h batch.Header) { headers = append(headers, h) }
	walk.times = remote.NewChunkTimes(appended.Size)
	head := make([]byte, batch.HeaderSize)
	for walk.walked < appended.Size {
		if int64(len(headers)) > sample+walk.walked/minAverageBatch {
			return sums, false
		}
		walk.head = head
		if n, _ := r.ReadAt(head, walk.walked); n < len(head) || walk.begin() != nil {
			return sums, false
		}
		walk.crc = walk.header.CRC
		sums.whole = crcjoin.Join(remote.UpdateCRC32C(sums.whole, head[:crcFrom]), walk.crc, walk.header.Size()-crcFrom)
		if walk.complete() != nil {
			return sums, false
		}
	}
	if walk.walked != appended.Size || sums.whole != appended.Whole() {
		return sums, false
	}
	for _, h := range headers {
		each(h)
	}
	sums.chunks, sums.times, sums.offsets = appended.Sums, walk.times, walk.offsets
	return sums, true
}
