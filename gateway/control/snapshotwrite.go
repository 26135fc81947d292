package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/strandline-io/strandline/tiers"
)

// snapshotSizes are the sizes in bytes that decide how a snapshot is stored. All but part refer to
// the snapshot as one JSON document.
type snapshotSizes struct {
	part   int // a part ends once its body has this size
	split  int // a larger snapshot is stored in parts if the format level allows them
	raise  int // a larger snapshot raises the format level
	single int // the largest snapshot that older releases can read
}

// defaultSizes raises the format level, which rules out a downgrade, only at half of the older
// releases' limit. The margin covers the error of capture.jsonSize.
func defaultSizes() snapshotSizes {
	return snapshotSizes{part: 4 << 20, split: 16 << 20, raise: maxObject / 2, single: maxObject - envelopeHeader}
}

// The typical sizes of a segment and each of its leader epochs in JSON. The largest are below twice
// as much.
const (
	jsonPerSegment = 300
	jsonPerEpoch   = 20
)

// capture is the validated content of a snapshot. It keeps the segments in their binary form, which
// is small enough to hold in memory. The store's read transaction can therefore end before the first
// write to the bucket, however slow that is, and the format can be chosen once the size is known.
type capture struct {
	state       State    // without segments
	front, back []byte   // the JSON document before and after the elements of "segments"
	segments    [][]byte // the bodies of the segment parts
	rows        int
	jsonSize    int // estimated size of the whole JSON document
}

// newCapture encodes st and its segments. It fails with ErrUnreadable if they are invalid.
func newCapture(st State, segments segmentRows, partSize int) (*capture, error) {
	if err := st.valid(); err != nil {
		return nil, invalidSnapshot(err)
	}
	c := &capture{state: st}
	var err error
	if c.front, c.back, err = encodeState(st); err != nil {
		return nil, err
	}
	c.jsonSize = len(c.front) + len(c.back)
	var (
		topics   = st.partitionsByTopic()
		previous tiers.SegmentID
		codec    rowCodec
		part     []byte
	)
	for s, err := range segments {
		if err != nil {
			return nil, err
		}
		if err := validSegment(topics, s); err != nil {
			return nil, invalidSnapshot(err)
		}
		if s.ID == previous { // the store keeps IDs unique, and a set of all of them would be large
			return nil, invalidSnapshot(fmt.Errorf("duplicate segment id %s", s.ID))
		}
		previous = s.ID
		c.rows++
		c.jsonSize += jsonPerSegment + jsonPerEpoch*len(s.Epochs)
		if part = codec.append(part, s); len(part) >= partSize {
			c.segments = append(c.segments, bytes.Clone(part))
			part, codec = part[:0], rowCodec{}
		}
	}
	if len(part) > 0 {
		c.segments = append(c.segments, part)
	}
	return c, nil
}

func invalidSnapshot(cause error) error {
	return tiers.E(tiers.StorageFailed, "write snapshot", "",
		"the snapshot was not written, because %w: the control database is corrupt: %w", ErrUnreadable, cause)
}

// single returns the snapshot as one object, which every release can read. It fails with
// ErrUnreadable if the JSON document exceeds limit.
func (c *capture) single(limit int) ([]byte, error) {
	var compressed bytes.Buffer
	zw, err := zstd.NewWriter(&compressed, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	if err := errors.Join(c.writeJSON(&limitedWriter{w: zw, limit: limit}), zw.Close()); err != nil {
		return nil, err
	}
	return kindSnapshot.wrap(compressed.Bytes(), flagZstd)
}

func (c *capture) writeJSON(w io.Writer) error {
	if _, err := w.Write(c.front); err != nil {
		return err
	}
	var (
		enc       = json.NewEncoder(w)
		doc       segmentDoc
		separator []byte
		comma     = []byte{','}
	)
	for s, err := range decodeRows(c.segments) {
		if err != nil {
			return err
		}
		if _, err := w.Write(separator); err != nil {
			return err
		}
		doc, separator = segmentDocOf(s), comma
		if err := enc.Encode(&doc); err != nil {
			return err
		}
	}
	_, err := w.Write(c.back)
	return err
}

// limitedWriter fails with ErrUnreadable once more than limit bytes are written.
type limitedWriter struct {
	w              io.Writer
	limit, written int
}

func (l *limitedWriter) Write(p []byte) (int, error) {
	if l.written += len(p); l.written > l.limit {
		return 0, fmt.Errorf("the snapshot was not written, because %w by release 0.2.0: it exceeds %d bytes",
			ErrUnreadable, l.limit)
	}
	return l.w.Write(p)
}

// inParts passes each part of the snapshot to put, in order, and returns the head, which lists them
// under the given ID.
func (c *capture) inParts(id string, partSize int, put func(index int, raw []byte) error) ([]byte, error) {
	state := slices.Collect(slices.Chunk(slices.Concat(c.front, c.back), partSize))
	head := headDoc{ID: id, StateParts: len(state), Segments: c.rows}
	for i, body := range slices.Concat(state, c.segments) {
		raw, err := kindPart.seal(body, i < len(state)) // segments are mostly random IDs and checksums
		if err != nil {
			return nil, err
		}
		if err := put(i, raw); err != nil {
			return nil, err
		}
		head.Parts = append(head.Parts, sum(raw))
	}
	body, err := json.Marshal(head)
	if err != nil {
		return nil, fmt.Errorf("encode metadata snapshot: %w", err)
	}
	return kindSnapshot.wrap(body, flagParts)
}

// encodeSnapshot returns st as the content of an export file.
func encodeSnapshot(st State) ([]byte, error) { return encodeFile(st, defaultSizes()) }

// encodeFile returns st as one object or, if it is too large for that, as a head and its parts.
func encodeFile(st State, sizes snapshotSizes) ([]byte, error) {
	st, segments := st.detachSegments()
	c, err := newCapture(st, segments, sizes.part)
	if err != nil {
		return nil, err
	}
	if raw, err := c.single(sizes.single); !errors.Is(err, ErrUnreadable) {
		return raw, err
	}
	var parts []byte
	head, err := c.inParts("", sizes.part, func(_ int, raw []byte) error {
		parts = append(parts, raw...)
		return nil
	})
	return append(head, parts...), err
}
