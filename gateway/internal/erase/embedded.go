package erase

// The search inside strings that hold JSON, such as the payload of an outbox table.

import (
	"bytes"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins/field"
)

// maxEmbedding limits the levels of strings within strings, each of which is decoded again.
const maxEmbedding = 4

// find returns the kind of finding for the text of a field or a header, or "", and the identifier in it.
// whole is the kind for a text that is itself the identifier.
func (s *searcher) find(whole string, text []byte) (kind string, identifier []byte) {
	if s.resembles(text) {
		return whole, text
	}
	if inner := s.findEmbedded(text, 0); inner != nil {
		return client.FindingEmbedded, inner
	}
	return "", nil
}

// findEmbedded returns the first listed identifier in a JSON object, array or string, or else nil.
func (s *searcher) findEmbedded(text []byte, depth int) []byte {
	text = bytes.TrimSpace(text)
	if depth == maxEmbedding || len(text) == 0 || text[0] != '{' && text[0] != '[' && text[0] != '"' {
		return nil
	}
	if s.embedded[depth] == nil {
		s.embedded[depth] = field.NewDecoder(field.JSON, nil)
	}
	if v, err := s.embedded[depth].Decode(text, nil); err == nil {
		return s.findBelow(v, depth)
	}
	return nil
}

func (s *searcher) findBelow(v field.Value, depth int) []byte {
	if text, err := s.identifier(v); err == nil {
		if s.resembles(text) {
			return text
		}
		return s.findEmbedded(text, depth+1)
	}
	for name, child := range v.Children() {
		if v.IsEnvelope() && string(name) == "schema" {
			continue
		}
		if len(name) > 0 && !v.HasFixedNames() && s.resembles(name) {
			return name
		}
		if text := s.findBelow(child, depth); text != nil {
			return text
		}
	}
	return nil
}
