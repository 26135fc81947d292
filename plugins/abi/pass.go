package abi

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// PassSize returns the size of the encoded input for p.
func PassSize(p *plugins.Pass) int {
	return passHeaderSize(p) + segmentStride*len(p.Segments) + len(p.Topic)
}

// AppendPass appends the input of tlp_retention.
func AppendPass(dst []byte, p *plugins.Pass) ([]byte, error) {
	size := PassSize(p)
	if size > math.MaxInt32 {
		return dst, errors.New("the encoded input of the retention policy exceeds 2 GiB")
	}
	at := len(dst)
	dst = slices.Grow(dst, size)[:at+size] // each byte is written below
	in := dst[at:]
	putPassHeader(in, p)
	if !putSegments(in[passHeaderSize(p):size-len(p.Topic)], p.Segments, 0) {
		return dst[:at], p.Valid()
	}
	copy(in[size-len(p.Topic):], p.Topic)
	return dst, nil
}

// putSegments encodes the segments and reports whether they are contiguous. One loop does both,
// because it dominates the host's cost of a pass. reserved is always 0; as a constant, it would
// make the compiler write the zeros byte by byte.
func putSegments(dst []byte, segments []plugins.Segment, reserved uint64) bool {
	le, contiguous, end := binary.LittleEndian, true, tiers.Offset(0)
	if len(segments) > 0 {
		end = max(0, segments[0].Base)
	}
	for i := range segments {
		s, b := &segments[i], dst[i*segmentStride:(i+1)*segmentStride:(i+1)*segmentStride]
		if s.Base != end || s.End < end {
			contiguous = false
		}
		end = s.End
		le.PutUint64(b, uint64(s.Base))
		le.PutUint64(b[8:], uint64(s.End))
		le.PutUint64(b[16:], uint64(s.Size))
		le.PutUint64(b[24:], uint64(s.MaxTimestamp))
		le.PutUint64(b[32:], uint64(s.FirstTimestamp))
		le.PutUint32(b[40:], uint32(s.FirstEpoch))
		le.PutUint32(b[44:], uint32(s.LastEpoch))
		le.PutUint64(b[48:], uint64(s.Flags)|uint64(s.Tier)<<32|reserved)
		le.PutUint64(b[56:], uint64(s.Records)|reserved)
	}
	return contiguous
}

func putPassHeader(b []byte, p *plugins.Pass) {
	le := binary.LittleEndian
	_ = b[passHeader-1]
	le.PutUint32(b, magicPass)
	le.PutUint16(b[4:], uint16(passHeaderSize(p)))
	le.PutUint16(b[6:], segmentStride)
	le.PutUint32(b[8:], uint32(len(p.Segments)))
	le.PutUint32(b[12:], uint32(passHeaderSize(p)))
	le.PutUint32(b[16:], uint32(len(b)-len(p.Topic)))
	le.PutUint32(b[20:], uint32(len(p.Topic)))
	le.PutUint32(b[24:], uint32(len(b)))
	le.PutUint32(b[28:], uint32(p.Flags))
	le.PutUint64(b[32:], uint64(p.Now))
	le.PutUint64(b[40:], uint64(p.LogStart))
	le.PutUint64(b[48:], uint64(p.LocalLogStart))
	le.PutUint64(b[56:], uint64(p.HighWatermark))
	le.PutUint64(b[64:], uint64(p.LastStable))
	le.PutUint64(b[72:], uint64(p.RemoteEnd))
	le.PutUint64(b[80:], uint64(p.Protected))
	le.PutUint32(b[88:], uint32(p.Partition))
	le.PutUint32(b[92:], uint32(p.LeaderEpoch))
	le.PutUint64(b[96:], uint64(p.TotalBytes))
	le.PutUint64(b[104:], uint64(p.LocalBytes))
	le.PutUint64(b[112:], uint64(p.RetentionMs))
	le.PutUint64(b[120:], uint64(p.RetentionBytes))
	if p.Storage != nil {
		le.PutUint64(b[128:], uint64(p.Storage.TopicBytes))
		le.PutUint64(b[136:], uint64(p.Storage.FreeDiskBytes))
	}
}

func passHeaderSize(p *plugins.Pass) int {
	if p.Storage == nil {
		return passHeader
	}
	return passHeader + storageSize
}

// DecisionsSize returns the output size for a number of segments.
func DecisionsSize(segments int) int { return outHeader + decisionSize*segments }

// ReadDecisions decodes the output of tlp_retention. It also returns the number of decisions up to
// the last non-zero one. It does not validate the decisions.
func ReadDecisions(out []byte, segments int) (ds []plugins.Decision, used int, err error) {
	if err := readOutHeader(out, magicDecisions, segments, DecisionsSize(segments)); err != nil {
		return nil, 0, err
	}
	ds, out = make([]plugins.Decision, segments), out[outHeader:]
	used = withoutZeros(out)
	for i := range used {
		d := binary.LittleEndian.Uint64(out[i*decisionSize : (i+1)*decisionSize])
		ds[i] = plugins.Decision{Action: plugins.Action(d), Tier: plugins.Tier(d >> 8), Reason: uint16(d >> 16), Arg: uint32(d >> 32)}
	}
	return ds, used, nil
}

// withoutZeros returns the number of decisions without trailing zeros, which are usually most.
func withoutZeros(out []byte) int {
	le := binary.LittleEndian
	for len(out) >= 4*decisionSize {
		b := out[len(out)-4*decisionSize:]
		if le.Uint64(b)|le.Uint64(b[8:])|le.Uint64(b[16:])|le.Uint64(b[24:]) != 0 {
			break
		}
		out = out[:len(out)-4*decisionSize]
	}
	for len(out) > 0 && le.Uint64(out[len(out)-decisionSize:]) == 0 {
		out = out[:len(out)-decisionSize]
	}
	return len(out) / decisionSize
}

func readOutHeader(out []byte, magic uint32, count, size int) error {
	le := binary.LittleEndian
	switch {
	case len(out) != size:
		return plugins.Fail(plugins.Output, "the policy's output has %d bytes, expected %d", len(out), size)
	case le.Uint32(out) != magic:
		return plugins.Fail(plugins.Output, "the policy's output starts with the invalid magic number %q", out[:4])
	case le.Uint32(out[4:]) != uint32(count):
		return plugins.Fail(plugins.Output, "the policy's output has %d decisions, expected %d", le.Uint32(out[4:]), count)
	case le.Uint64(out[8:]) != 0:
		return plugins.Fail(plugins.Output, "the reserved header bytes of the policy's output are not 0")
	}
	return nil
}
