package abi

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// The reader of a policy, written from docs/internals/format/policy-abi.md and from nothing
// else: it uses no name of this package.

func i64(b []byte, at int) int64        { return int64(binary.LittleEndian.Uint64(b[at:])) }
func u32(b []byte, at int) int          { return int(binary.LittleEndian.Uint32(b[at:])) }
func u16(b []byte, at int) int          { return int(binary.LittleEndian.Uint16(b[at:])) }
func off(b []byte, at int) tiers.Offset { return tiers.Offset(i64(b, at)) }

func guestPass(in []byte) (*plugins.Pass, error) {
	if string(in[:4]) != "TLR1" || u32(in, 24) != len(in) || u16(in, 4) != 128 || u16(in, 6) != 64 {
		return nil, fmt.Errorf("header % x", in[:32])
	}
	p := &plugins.Pass{
		Topic: string(in[u32(in, 16):][:u32(in, 20)]), Flags: plugins.PassFlags(u32(in, 28)), Now: i64(in, 32),
		LogStart: off(in, 40), LocalLogStart: off(in, 48), HighWatermark: off(in, 56), LastStable: off(in, 64),
		RemoteEnd: off(in, 72), Protected: off(in, 80), Partition: int32(u32(in, 88)), LeaderEpoch: tiers.LeaderEpoch(int32(u32(in, 92))),
		TotalBytes: i64(in, 96), LocalBytes: i64(in, 104), RetentionMs: i64(in, 112), RetentionBytes: i64(in, 120),
	}
	for i := range u32(in, 8) {
		s := in[u32(in, 12)+i*u16(in, 6):]
		if u16(s, 54) != 0 || u32(s, 60) != 0 {
			return nil, fmt.Errorf("reserved bytes of segment %d", i)
		}
		p.Segments = append(p.Segments, plugins.Segment{
			Base: off(s, 0), End: off(s, 8), Size: i64(s, 16), MaxTimestamp: i64(s, 24), FirstTimestamp: i64(s, 32),
			FirstEpoch: tiers.LeaderEpoch(int32(u32(s, 40))), LastEpoch: tiers.LeaderEpoch(int32(u32(s, 44))),
			Flags: plugins.SegmentFlags(u32(s, 48)), Tier: plugins.Tier(u16(s, 52)), Records: uint32(u32(s, 56)),
		})
	}
	return p, nil
}

// guestBatch returns what a policy can know of a batch: values are cut.
func guestBatch(in []byte) (*plugins.Batch, Show, error) {
	if string(in[:4]) != "TLC1" || u32(in, 20) != len(in) || u16(in, 4) != 96 || u16(in, 6) != 48 {
		return nil, Show{}, fmt.Errorf("header % x", in[:32])
	}
	b := &plugins.Batch{
		Topic: string(in[u32(in, 88):][:u32(in, 92)]), Partition: int32(u32(in, 80)), Flags: plugins.BatchFlags(u32(in, 24)),
		Now: i64(in, 32), BaseOffset: off(in, 40), CleanBefore: off(in, 48), TombstoneHorizon: i64(in, 56),
		LogStart: off(in, 64), Seed: uint64(i64(in, 72)), Seq: uint32(u32(in, 84)),
	}
	show := Show{ValuePrefix: uint32(u32(in, 28))}
	for i := range u32(in, 8) {
		r, err := guestRecord(in, in[u32(in, 12)+i*u16(in, 6):], show)
		if err != nil {
			return nil, show, fmt.Errorf("record %d: %w", i, err)
		}
		r.Offset += b.BaseOffset
		show.Headers = show.Headers || r.Headers != nil
		b.Records = append(b.Records, r)
	}
	return b, show, nil
}

func guestRecord(in, r []byte, show Show) (plugins.Record, error) {
	attrs := u32(r, 4)
	out := plugins.Record{
		Offset: tiers.Offset(u32(r, 0)), Timestamp: i64(r, 8), InTxn: attrs&8 != 0, Superseded: attrs&16 != 0,
		Headers: guestHeaders(in[u32(r, 32):][:u32(r, 36)]),
	}
	hash := uint64(0)
	if attrs&2 == 0 {
		out.Key = append([]byte{}, in[u32(r, 16):][:u32(r, 20)]...)
		hash = xxhash.Sum64(out.Key)
	}
	shown := min(u32(r, 28), int(show.ValuePrefix))
	if attrs&1 == 0 {
		out.Value = append([]byte{}, in[u32(r, 24):][:shown]...)
	}
	if cut := attrs&32 != 0; cut != (shown < u32(r, 28)) || uint64(i64(r, 40)) != hash || (shown > 0) != (u32(r, 24) > 0) {
		return out, fmt.Errorf("% x", r[:48])
	}
	return out, nil
}

func guestHeaders(b []byte) (hs []plugins.Header) {
	for len(b) > 0 {
		key := string(b[2:][:u16(b, 0)])
		b = b[2+len(key):]
		value := bytes.Clone(b[4:][:u32(b, 0)])
		b = b[4+len(value):]
		hs = append(hs, plugins.Header{Key: key, Value: value})
	}
	return hs
}
