package plugins

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// Canonical returns a policy's settings with sorted keys and no whitespace, so equal settings have
// equal bytes. Empty input becomes {}. Input that is not a single JSON object or exceeds the size
// limit is a Failure of class Config.
func Canonical(settings []byte, limit int) ([]byte, error) {
	if len(bytes.TrimSpace(settings)) == 0 {
		return []byte("{}"), nil
	}
	dec := json.NewDecoder(bytes.NewReader(settings))
	dec.UseNumber() // a float64 would round large integers
	var object map[string]any
	if err := dec.Decode(&object); err != nil {
		return nil, Fail(Config, "policy settings must be a JSON object: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) || object == nil {
		return nil, Fail(Config, "policy settings must be exactly one JSON object")
	}
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false) // older SDKs reject backslashes, and "a&b" has none
	if err := enc.Encode(object); err != nil {
		return nil, Fail(Config, "%w", err)
	}
	out := bytes.TrimSuffix(text.Bytes(), []byte("\n"))
	if len(out) > limit {
		return nil, Fail(Config, "policy settings have %d bytes; the limit is %d", len(out), limit)
	}
	return out, nil
}
