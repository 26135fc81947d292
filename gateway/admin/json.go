package admin

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"unicode/utf8"

	"github.com/strandline-io/strandline/tiers"
)

// writeJSON sends v as a JSON response.
func writeJSON(w http.ResponseWriter, status int, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	w.Header().Set("Content-Type", "application/json")
	write(w, status, raw)
	return nil
}

// write sends a response.
func write(w http.ResponseWriter, status int, raw []byte) {
	_, _ = beginResponse(w, status).Write(append(raw, '\n')) // The client has disconnected.
}

// readJSON decodes the body of a request, which must be one JSON value without
// unknown members. An empty body leaves v as it is if optional is set.
func readJSON(r *http.Request, v any, optional bool) error {
	if e := r.Header.Get("Content-Encoding"); e != "" && e != "identity" {
		return problem{http.StatusUnsupportedMediaType, "unsupported media type", "send the body without Content-Encoding"}
	}
	raw, err := io.ReadAll(r.Body)
	if tooLarge := (*http.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return problem{http.StatusRequestEntityTooLarge, "body too large", fmt.Sprintf("request body exceeds %d bytes", tooLarge.Limit)}
	}
	if known := (*tiers.Error)(nil); errors.As(err, &known) {
		return err
	}
	if err != nil {
		return tiers.E(tiers.InvalidRequest, "read body", "", "%w", err)
	}
	raw = bytes.TrimPrefix(raw, []byte("\ufeff"))
	if len(raw) == 0 && optional {
		return nil
	}
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || (kind != "application/json" && kind != "application/merge-patch+json") {
		return problem{http.StatusUnsupportedMediaType, "unsupported media type", "send Content-Type: application/json"}
	}
	if !utf8.Valid(raw) { // the decoder would silently replace invalid bytes
		return tiers.E(tiers.InvalidRequest, "read body", "", "request body is not valid UTF-8; base64-encode binary data")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // the decoder's message names Go types
			err = fmt.Errorf("%s cannot be a JSON %s; see /v1/openapi.json", cmp.Or(wrong.Field, "the body"), wrong.Value)
			if corrupt, ok := errors.AsType[base64.CorruptInputError](wrong); ok {
				err = fmt.Errorf("%s: %w", wrong.Field, corrupt)
			}
		}
		return tiers.E(tiers.InvalidRequest, "read body", "", "%w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return tiers.E(tiers.InvalidRequest, "read body", "", "the request body contains more than one JSON value")
	}
	auditRequest(r, v)
	return nil
}
