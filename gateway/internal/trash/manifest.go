package trash

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// Prefix begins the keys of all manifests.
	Prefix = "trash/"

	manifestMagic    = "SLTR"
	manifestVersion  = 1
	headerSize       = 12
	maxManifestBytes = 256 << 20
	// maxPieces keeps manifests small, because each deletion of segments reads those that it overlaps.
	maxPieces = 2000

	readsAtOnce = 16
)

// Cause is what has removed records.
type Cause string

// The causes. Restoring is none: its manifests are the plan of a restore.
const (
	Deleted   Cause = "delete"
	Purged    Cause = "purge"
	Trimmed   Cause = "trim"
	Shortened Cause = "retention"
	Policy    Cause = "policy"
	Restoring Cause = "restore"
)

// MovesStart reports whether a history continues after such a removal, from a later log start.
func (c Cause) MovesStart() bool { return c == Trimmed || c == Shortened || c == Policy }

// Range is the part of a manifest that its key holds, so that a listing describes the trash.
type Range struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	From, To  tiers.Offset
	Cause     Cause
	At        int64 // Unix milliseconds; unique to one removal from the topic
	KeepMs    int64 // 0 for Policy and Restoring
	Bytes     int64 // see Manifest.Size
	Partial   bool  // some of its records were not in the bucket
}

func topicPrefix(id tiers.TopicID) string { return Prefix + id.Hex() + "/" }

// PartitionPrefix begins the keys of a partition's manifests.
func PartitionPrefix(id tiers.PartitionID) string {
	return fmt.Sprintf("%s%010d/", topicPrefix(id.Topic), id.Index)
}

// Key returns the key of the manifest.
func (r Range) Key() string {
	return fmt.Sprintf("%s%010d-%020d-%020d-%s-%d-%d-%d-%t",
		PartitionPrefix(r.Partition), r.Gen, r.From, r.To, r.Cause, r.At, r.KeepMs, r.Bytes, r.Partial)
}

func parseKey(key string) (r Range, ok bool) {
	var topic string
	fields := strings.NewReplacer("/", " ", "-", " ").Replace(strings.TrimPrefix(key, Prefix))
	_, err := fmt.Sscanf(fields, "%s %d %d %d %d %s %d %d %d %t",
		&topic, &r.Partition.Index, &r.Gen, &r.From, &r.To, &r.Cause, &r.At, &r.KeepMs, &r.Bytes, &r.Partial)
	if err == nil {
		r.Partition.Topic, err = tiers.ParseTopicID(topic)
	}
	return r, err == nil && r.From <= r.To && r.Key() == key
}

// IsManifest reports whether a key is that of a manifest.
func IsManifest(key string) bool {
	_, ok := parseKey(key)
	return ok
}

// Manifest describes the removed records of a range.
type Manifest struct {
	Range `json:"-"`

	Pieces  []Piece  `json:"pieces"`            // in order, and disjoint
	Commits []Commit `json:"commits,omitempty"` // of the groups whose position the removal has affected
	// Leaderless means that the partition was offline or had lost its files, and may have had records from To on.
	Leaderless bool `json:"leaderless,omitempty"`
	// Epochs is the partition's lineage, which shows the transaction markers that an election has discarded. It is
	// complete unless EpochsEnd is set. Releases up to 0.6.0 store neither.
	Epochs    tiers.Lineage `json:"epochs,omitempty"`
	EpochsEnd tiers.Offset  `json:"epochs_end,omitempty"`
}

// Piece is the part of a segment that served the offsets from From to End.
type Piece struct {
	ID           tiers.SegmentID   `json:"id"`
	Base         tiers.Offset      `json:"base"`
	Epoch        tiers.LeaderEpoch `json:"epoch"` // of its key
	SegmentEnd   tiers.Offset      `json:"segment_end"`
	From         tiers.Offset      `json:"from"`
	End          tiers.Offset      `json:"end"`
	Size         int64             `json:"size"`
	MaxTimestamp int64             `json:"max_timestamp"`
	HasAborted   bool              `json:"has_aborted,omitempty"`
}

// Commit is a group's committed offset.
type Commit struct {
	Group    []byte       `json:"group"`
	Offset   tiers.Offset `json:"offset"`
	Metadata []byte       `json:"metadata,omitempty"`
}

// ManifestOf returns the manifest of a span, without a cause.
func ManifestOf(s partition.Span) Manifest {
	m := Manifest{Partition: s.ID, Gen: s.Gen, From: s.Truth.Start, To: s.Truth.Bound, Epochs: s.Truth.Lineage}
	for p := range (&storedlog.Log{Index: s.Index, Truth: s.Truth}).Pieces(m.From, m.To) {
		m.Pieces = append(m.Pieces, pieceOf(p.Segment, p.From, p.End))
	}
	return m
}

func pieceOf(s tiers.RemoteSegment, from, end tiers.Offset) Piece {
	return Piece{s.ID, s.Base, s.CopierEpoch, s.End, from, end, s.Size, s.MaxTimestamp, s.HasAborted}
}

// Segment returns as much of a piece's row as it takes to read or delete its objects.
func (r Range) Segment(p Piece) tiers.RemoteSegment {
	return tiers.RemoteSegment{
		ID: p.ID, Partition: r.Partition, Gen: r.Gen, Base: p.Base, End: p.SegmentEnd, CopierEpoch: p.Epoch,
		Size: p.Size, MaxTimestamp: p.MaxTimestamp, HasAborted: p.HasAborted,
	}
}

// Log returns a reader of the records.
func (m *Manifest) Log(b remote.Bucket) *storedlog.Log {
	l := &storedlog.Log{Bucket: b, ID: m.Partition, Gen: m.Gen, Truth: remoteindex.Truth{Start: m.From, Bound: m.To}}
	l.History = remoteindex.Truth{Lineage: m.Epochs, Start: m.From, Bound: cmp.Or(m.EpochsEnd, math.MaxInt64)}
	for _, p := range m.Pieces {
		l.Chosen = append(l.Chosen, remoteindex.Piece{Segment: m.Segment(p), From: p.From, End: p.End})
	}
	return l
}

// Gaps returns the ranges of offsets that no piece has.
func (m *Manifest) Gaps() (gaps [][2]tiers.Offset) {
	at := m.From
	for _, p := range append(slices.Clip(m.Pieces), Piece{From: m.To}) {
		if at < p.From {
			gaps = append(gaps, [2]tiers.Offset{at, p.From})
		}
		at = p.End
	}
	return gaps
}

// Unkept returns the range that covers the gaps at and above held, which is empty if there are none. Given HeldFrom,
// those are the offsets that the removal itself loses.
func (m *Manifest) Unkept(held tiers.Offset) (from, end tiers.Offset) {
	gaps := slices.DeleteFunc(m.Gaps(), func(g [2]tiers.Offset) bool { return g[1] <= held })
	if len(gaps) == 0 {
		return m.To, m.To
	}
	return max(gaps[0][0], held), gaps[len(gaps)-1][1]
}

// HeldFrom returns the first offset on a leader's disk or in the WAL. Below it, whatever the remote segments lack was
// lost earlier. Call it before SpanBelow, so that the span has all that was evicted.
func HeldFrom(o *partition.Owner) tiers.Offset {
	v := o.View()
	if o.Identity().Seal.Sealed() {
		return min(v.LocalLogStart, v.WAL.Start)
	}
	return v.LocalLogStart
}

// Size estimates the bytes of the records. A segment counts by the share of its offsets.
func (m *Manifest) Size() (bytes int64) {
	for _, p := range m.Pieces {
		bytes += int64(float64(p.Size) * float64(p.End-p.From) / float64(p.SegmentEnd-p.Base))
	}
	return bytes
}

// split returns the manifests to store for m. The last one has the commits.
func (m *Manifest) split() (parts []Manifest) {
	rest := *m
	for len(rest.Pieces) > maxPieces {
		part := Manifest{Range: rest.Range, Pieces: rest.Pieces[:maxPieces], Epochs: m.Epochs, EpochsEnd: m.EpochsEnd}
		part.To = part.Pieces[maxPieces-1].End
		parts, rest.From, rest.Pieces = append(parts, part), part.To, rest.Pieces[maxPieces:]
	}
	parts = append(parts, rest)
	for i, part := range parts {
		parts[i].Bytes, parts[i].Partial = part.Size(), part.Leaderless || len(part.Gaps()) > 0
	}
	return parts
}

func (m *Manifest) encode() []byte {
	body, _ := json.Marshal(m) // no field can fail
	raw := binary.BigEndian.AppendUint16([]byte(manifestMagic), manifestVersion)
	raw = binary.BigEndian.AppendUint16(raw, headerSize)
	return append(binary.BigEndian.AppendUint32(raw, remote.CRC32C(body)), body...)
}

func decodeManifest(r Range, raw []byte) (Manifest, error) {
	m := Manifest{Range: r}
	if len(raw) < headerSize || string(raw[:4]) != manifestMagic {
		return m, errors.New("it is not a manifest")
	}
	if v := binary.BigEndian.Uint16(raw[4:]); v != manifestVersion {
		return m, tiers.E(tiers.UnsupportedVersion, "decode a manifest", "", "format %d is unknown: upgrade Strandline", v)
	}
	body := raw[min(len(raw), int(binary.BigEndian.Uint16(raw[6:]))):]
	if binary.BigEndian.Uint32(raw[8:]) != remote.CRC32C(body) {
		return m, remote.ErrChecksum
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return Manifest{Range: r}, err
	}
	at := r.From
	for _, p := range m.Pieces {
		if p.From < max(at, p.Base) || p.End <= p.From || p.End > min(r.To, p.SegmentEnd) {
			return Manifest{Range: r}, fmt.Errorf("offsets %d to %d are out of order", p.From, p.End)
		}
		at = p.End
	}
	return m, nil
}

// Put stores a manifest whose At comes from Begin.
func (b *Bin) Put(ctx context.Context, m Manifest) error {
	for _, part := range m.split() {
		if _, err := b.o.Bucket.Put(ctx, part.Key(), remote.BytesBody(part.encode()), remote.PutOptions{}); err != nil {
			return unavailable(err)
		}
	}
	return nil
}

// Read returns the manifest of a range. One that is corrupt or has vanished fails with CorruptMessage.
func (b *Bin) Read(ctx context.Context, r Range) (Manifest, error) {
	m, _, err := b.readVersion(ctx, r)
	return m, err
}

func (b *Bin) readVersion(ctx context.Context, r Range) (_ Manifest, etag string, _ error) {
	m := Manifest{Range: r}
	o, damage, err := remote.ReadSound(ctx, b.o.Bucket, r.Key(), maxManifestBytes, func(raw []byte) (err error) {
		m, err = decodeManifest(r, raw)
		return err
	})
	if damage != nil {
		damage = tiers.E(tiers.CorruptMessage, "read", r.Key(), "%w", damage)
	}
	return m, o.ETag, cmp.Or(damage, unavailable(err))
}

// segments returns the segments that the manifests name, with repetitions. A corrupt manifest names none.
func (b *Bin) segments(ctx context.Context, ranges []Range) ([]tiers.RemoteSegment, error) {
	var named []tiers.RemoteSegment
	uses, err := b.readUses(ctx, ranges)
	for _, u := range uses {
		for _, p := range u.Pieces {
			named = append(named, u.Segment(p))
		}
	}
	return named, err
}

// Ranges lists a topic's manifests by partition, history and offset, including those that have expired.
func (b *Bin) Ranges(ctx context.Context, id tiers.TopicID) ([]Range, error) {
	return b.list(ctx, topicPrefix(id))
}

// RangesOf is Ranges for one partition.
func (b *Bin) RangesOf(ctx context.Context, id tiers.PartitionID) ([]Range, error) {
	return b.list(ctx, PartitionPrefix(id))
}

func (b *Bin) list(ctx context.Context, prefix string) (out []Range, _ error) {
	for o, err := range b.o.Bucket.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return nil, unavailable(err)
		}
		if r, ok := parseKey(o.Key); ok {
			out = append(out, r)
		}
	}
	return out, nil
}

func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return tiers.E(tiers.RemoteUnavailable, "access", "the trash", "%w", err)
}
