package search

import (
	"bytes"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Filter selects the records that satisfy all of its fields that are set.
type Filter struct {
	Key          []byte // the whole key
	Text         string // part of the key, the value or a header's value, in any case
	Header       string // NAME, or NAME=VALUE with the whole value
	Since, Until *int64 // timestamps in [Since, Until)
}

type matcher struct {
	Filter
	text []byte // in lower case
}

func newMatcher(f Filter) matcher { return matcher{f, bytes.ToLower([]byte(f.Text))} }

// admits tests everything but the text.
func (m matcher) admits(r batch.Record) bool {
	switch {
	case m.Since != nil && r.Timestamp < *m.Since, m.Until != nil && r.Timestamp >= *m.Until:
		return false
	case m.Key != nil && (r.Key == nil || !bytes.Equal(m.Key, r.Key)):
		return false
	}
	return m.Header == "" || slices.ContainsFunc(r.Headers, m.isHeader)
}

func (m matcher) findsText(r batch.Record) bool {
	return m.hasText(r.Key) || m.hasText(r.Value) ||
		slices.ContainsFunc(r.Headers, func(h batch.RecordHeader) bool { return m.hasText(h.Value) })
}

// isHeader does not split the filter at an equals sign, because names and values can both have one.
func (m matcher) isHeader(h batch.RecordHeader) bool {
	rest, named := strings.CutPrefix(m.Header, h.Key)
	return named && (rest == "" || rest[0] == '=' && rest[1:] == string(h.Value))
}

func (m matcher) hasText(b []byte) bool {
	return len(m.text) == 0 || bytes.Contains(bytes.ToLower(b), m.text)
}

// MaxHeaders is the number of headers that a Match keeps.
const MaxHeaders = 20

// Match is the beginning of a record that a filter selected.
type Match struct {
	batch.Record
	KeyBytes, ValueBytes, HeaderCount int // of the whole record
	Truncated                         bool
	Decoded                           *client.Decoded
	DecodedBytes                      int // of the whole JSON
}

// matchOf copies up to preview bytes of the key, of the value and of its decoded form, and as many of all
// headers together.
func matchOf(r batch.Record, decoded *client.Decoded, preview int) Match {
	m := Match{Record: r, KeyBytes: len(r.Key), ValueBytes: len(r.Value), HeaderCount: len(r.Headers), Decoded: decoded}
	if decoded != nil {
		m.DecodedBytes = len(decoded.JSON)
		decoded.JSON = strings.Clone(strings.ToValidUTF8(decoded.JSON[:min(m.DecodedBytes, preview)], ""))
	}
	cut := func(b []byte, n int) []byte {
		m.Truncated = m.Truncated || len(b) > n
		return bytes.Clone(b[:min(len(b), n)])
	}
	m.Key, m.Value, m.Headers = cut(r.Key, preview), cut(r.Value, preview), nil
	for _, h := range r.Headers {
		if len(m.Headers) == MaxHeaders || len(h.Key) > preview {
			m.Truncated = true
			break
		}
		h.Key, h.Value = strings.Clone(h.Key), cut(h.Value, preview-len(h.Key))
		m.Headers, preview = append(m.Headers, h), preview-len(h.Key)-len(h.Value)
	}
	return m
}
