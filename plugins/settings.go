package plugins

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// Canonical writes the settings of a policy in the one way that there is: sorted keys,
// no spaces. The same settings are the same bytes then, on every node. Nothing is {}.
// What is not one JSON object, or longer than most bytes, is a Failure of class
// Config.
func Canonical(settings []byte, most int) ([]byte, error) {
	if len(bytes.TrimSpace(settings)) == 0 {
		return []byte("{}"), nil
	}
	dec := json.NewDecoder(bytes.NewReader(settings))
	dec.UseNumber() // as it was written: 2^63 is not a float
	var object map[string]any
	if err := dec.Decode(&object); err != nil {
		return nil, Fail(Config, "settings of a policy are a JSON object: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) || object == nil {
		return nil, Fail(Config, "settings of a policy are one JSON object, and nothing else")
	}
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false) // older SDKs reject backslashes, and "a&b" has none
	if err := enc.Encode(object); err != nil {
		return nil, Fail(Config, "%w", err)
	}
	out := bytes.TrimSuffix(text.Bytes(), []byte("\n"))
	if len(out) > most {
		return nil, Fail(Config, "settings of a policy of %d bytes: at most %d", len(out), most)
	}
	return out, nil
}
