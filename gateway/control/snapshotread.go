package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// maxSingleJSON limits the decompressed size of a snapshot in one object. It exceeds maxObject,
// because releases up to 0.2.0 wrote snapshots of any size.
const maxSingleJSON = 16 << 30

// depth selects how much of a snapshot is decoded.
type depth int

const (
	wholeState  depth = iota
	outlineOnly       // the cluster ID, the counters and the topics
)

// readSnapshot reads a snapshot from the bucket. corrupt is set if one of the objects that it needs
// is missing or invalid.
func readSnapshot(
	ctx context.Context, b remote.Bucket, n snapshotName, d depth,
) (st State, at time.Time, corrupt, err error) {
	var head *headDoc
	o, corrupt, err := remote.ReadSound(ctx, b, n.key(), maxObject, func(raw []byte) (err error) {
		st, head, err = decodeFirst(raw, d)
		return err
	})
	if corrupt != nil || err != nil || head == nil {
		return st, o.Modified, corrupt, err
	}
	bodies := make([][]byte, len(head.Parts))
	if d == outlineOnly {
		bodies = bodies[:head.StateParts]
	}
	for i := range bodies {
		key := n.partKey(head.ID, i)
		_, corrupt, err = remote.ReadSound(ctx, b, key, int64(kindPart.limit()), func(raw []byte) (err error) {
			bodies[i], err = head.openPart(i, raw)
			return err
		})
		if err != nil {
			return State{}, o.Modified, nil, err
		}
		if corrupt != nil {
			return State{}, o.Modified, fmt.Errorf("part %s: %w", key, corrupt), nil
		}
	}
	st, corrupt = head.assemble(bodies, d)
	return st, o.Modified, corrupt, nil
}

// decodeSnapshot decodes the result of encodeSnapshot.
func decodeSnapshot(raw []byte) (State, error) {
	first, raw := cutEnvelope(raw)
	st, head, err := decodeFirst(first, wholeState)
	if err != nil {
		return State{}, err
	}
	if head != nil {
		bodies := make([][]byte, len(head.Parts))
		for i := range bodies {
			first, raw = cutEnvelope(raw)
			if bodies[i], err = head.openPart(i, first); err != nil {
				return State{}, fmt.Errorf("part %d: %w", i, err)
			}
		}
		st, err = head.assemble(bodies, wholeState)
	}
	if len(raw) > 0 {
		return State{}, fmt.Errorf("%d unexpected bytes follow the snapshot", len(raw))
	}
	return st, err
}

// decodeFirst decodes the object under a snapshot's own key, which is either the whole snapshot or
// the head of one that has parts.
func decodeFirst(raw []byte, d depth) (State, *headDoc, error) {
	body, flags, err := kindSnapshot.unwrap(raw)
	if err != nil {
		return State{}, nil, err
	}
	if flags&flagParts != 0 {
		head := new(headDoc)
		if err := json.Unmarshal(body, head); err != nil {
			return State{}, nil, fmt.Errorf("decode metadata snapshot: %w", err)
		}
		if head.StateParts < 1 || head.StateParts > len(head.Parts) {
			return State{}, nil, fmt.Errorf("the snapshot lists %d parts, of which %d should hold its state",
				len(head.Parts), head.StateParts)
		}
		return State{}, head, nil
	}
	plain, err := decompress(body, flags)
	if err != nil {
		return State{}, nil, err
	}
	st, err := decodeState(io.LimitReader(plain, maxSingleJSON), d)
	if err = errors.Join(err, plain.Close()); err != nil {
		return State{}, nil, err
	}
	return st, nil, st.Valid()
}

// openPart verifies that raw is the snapshot's part i, and returns its body.
func (h *headDoc) openPart(i int, raw []byte) ([]byte, error) {
	if sum(raw) != h.Parts[i] {
		return nil, errors.New("the object does not match the checksum in the snapshot's head")
	}
	return kindPart.open(raw)
}

// assemble decodes the bodies of a snapshot's parts. An outline needs only the state parts.
func (h *headDoc) assemble(bodies [][]byte, d depth) (State, error) {
	st, err := decodeState(bytes.NewReader(bytes.Join(bodies[:h.StateParts], nil)), d)
	if err != nil {
		return State{}, err
	}
	if d == outlineOnly {
		return st, st.Valid()
	}
	size := 0
	for _, body := range bodies[h.StateParts:] {
		size += len(body)
	}
	if n := min(h.Segments, size/minRowSize); n > 0 {
		st.Segments = make([]tiers.RemoteSegment, 0, n)
	}
	for s, err := range decodeRows(bodies[h.StateParts:]) {
		if err != nil {
			return State{}, err
		}
		st.Segments = append(st.Segments, s)
	}
	if len(st.Segments) != h.Segments {
		return State{}, fmt.Errorf("the snapshot has %d segments, but its head specifies %d",
			len(st.Segments), h.Segments)
	}
	return st, st.Valid()
}

// decodeState decodes a snapshot's JSON document. It converts one segment at a time, so the text of
// the segments is never in memory as a whole.
func decodeState(r io.Reader, d depth) (State, error) {
	fields, segments, err := splitState(json.NewDecoder(r), d)
	var doc snapshotDoc
	if err == nil {
		err = json.Unmarshal(fields, &doc)
	}
	if err != nil {
		return State{}, fmt.Errorf("decode metadata snapshot: %w", err)
	}
	st := doc.state()
	st.Segments = segments
	return st, nil
}

// splitState returns a document's segments, and its other fields as a JSON object. An outline ends
// at "segments", which every release writes directly after "topics".
func splitState(dec *json.Decoder, d depth) (fields []byte, segments []tiers.RemoteSegment, err error) {
	if t, err := dec.Token(); t != json.Delim('{') {
		return nil, nil, errors.Join(err, errors.New("the document is not a JSON object"))
	}
	others := map[string]json.RawMessage{}
	for {
		t, err := dec.Token()
		if err != nil {
			return nil, nil, err
		}
		name, isField := t.(string)
		if !isField || name == "segments" && d == outlineOnly {
			fields, err = json.Marshal(others)
			return fields, segments, err
		}
		if name == "segments" {
			segments, err = decodeSegmentDocs(dec)
		} else {
			var value json.RawMessage
			err = dec.Decode(&value)
			others[name] = value
		}
		if err != nil {
			return nil, nil, err
		}
	}
}

// decodeSegmentDocs decodes an array of segments, or null.
func decodeSegmentDocs(dec *json.Decoder) (out []tiers.RemoteSegment, err error) {
	switch t, err := dec.Token(); {
	case err != nil || t == nil:
		return nil, err
	case t != json.Delim('['):
		return nil, errors.New("the segments are not a JSON array")
	}
	for dec.More() {
		var doc segmentDoc
		if err := dec.Decode(&doc); err != nil {
			return nil, err
		}
		out = append(out, doc.segment())
	}
	_, err = dec.Token()
	return out, err
}
