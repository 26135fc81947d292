package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The API keys that need special handling.
const (
	keyProduce     int16 = 0
	keyFetch       int16 = 1
	keyAPIVersions int16 = 18
)

// decode parses a frame. An unknown version of ApiVersions is not decoded, because the response
// does not depend on it (KIP-511).
func (t table) decode(f frame) (kmsg.Request, error) {
	req := kmsg.RequestForKey(f.key)
	if !t.serves(f.key, f.version) {
		return req, nil
	}
	req.SetVersion(f.version)
	body, ok := skipClientID(f.body)
	if ok && req.IsFlexible() {
		body, ok = skipTags(body)
	}
	if !ok {
		return nil, badFrame("header", "%s request has a malformed header", apiName(f.key))
	}
	if err := req.ReadFrom(body); err != nil {
		return nil, badFrame("request", "malformed %s version %d request: %v", apiName(f.key), f.version, err)
	}
	return req, nil
}

// skipClientID skips the client ID, which is a nullable string with a two-byte length even in
// flexible headers.
func skipClientID(b []byte) ([]byte, bool) {
	if len(b) < 2 {
		return nil, false
	}
	n := int(int16(binary.BigEndian.Uint16(b)))
	b = b[2:]
	if n < -1 || n > len(b) {
		return nil, false
	}
	return b[max(n, 0):], true
}

// clientID returns the client ID at the start of a frame's body.
func clientID(b []byte) string {
	rest, ok := skipClientID(b)
	if !ok || len(b)-len(rest) < 2 {
		return ""
	}
	return string(b[2 : len(b)-len(rest)])
}

// skipTags skips a section of tagged fields.
func skipTags(b []byte) ([]byte, bool) {
	n, b, ok := uvarint(b)
	for ; ok && n > 0; n-- {
		var size uint32
		if _, b, ok = uvarint(b); !ok {
			break
		}
		if size, b, ok = uvarint(b); !ok || uint64(size) > uint64(len(b)) {
			return nil, false
		}
		b = b[size:]
	}
	return b, ok
}

// uvarint reads a number of at most 32 bits in at most 5 bytes.
func uvarint(b []byte) (uint32, []byte, bool) {
	v, n := binary.Uvarint(b[:min(len(b), binary.MaxVarintLen32)])
	if n <= 0 || v > 1<<32-1 {
		return 0, nil, false
	}
	return uint32(v), b[n:], true
}

// appendHeader appends a response header: a placeholder for the size, the correlation ID and, in
// flexible versions, empty tagged fields. An ApiVersions response never has tagged fields, because
// a client must read it before it knows the versions.
func appendHeader(dst []byte, corr int32, key int16, flexible bool) []byte {
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(corr))
	if flexible && key != keyAPIVersions {
		dst = append(dst, 0)
	}
	return dst
}
