package search

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	// maxUnusableIDs limits the failed lookups of one request, because any binary value can look like an ID.
	maxUnusableIDs = 50
	// lookupTimeout is short, because a person waits for the records.
	lookupTimeout = 5 * time.Second
)

var errNoRegistry = errors.New("the record seems to have a schema ID, but the node has no schema_registry.url")

// Inspector decodes the records of one request, and tests them against a rule's condition. It changes
// nothing, so it may detect the format: a value with a schema ID has that of its schema, and any other
// is JSON. It belongs to one goroutine.
type Inspector struct {
	lookup   field.Lookup
	where    *rules.Filter // may be nil
	stopped  func() error
	now      int64
	decoders map[field.Format]*field.Decoder
	schemas  map[field.ID]*field.Schema
	unusable map[field.ID]error
	outage   error // of the registry, which is then not asked again
}

// NewInspector returns an inspector that works until ctx ends. The registry may be nil, and the
// condition empty.
func NewInspector(
	ctx context.Context, schemas *schemaregistry.Client, topic, where string, now time.Time,
) (*Inspector, error) {
	in := &Inspector{
		stopped: ctx.Err, now: now.UnixMilli(), decoders: map[field.Format]*field.Decoder{},
		schemas: map[field.ID]*field.Schema{}, unusable: map[field.ID]error{},
	}
	in.lookup = func(id field.ID) (*field.Schema, error) {
		if schemas == nil {
			return nil, errNoRegistry
		}
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		return schemas.Schema(ctx, topic+"-value", id)
	}
	if where == "" {
		return in, nil
	}
	var err error
	if in.where, err = rules.ParseFilter(where); err != nil {
		return nil, tiers.E(tiers.InvalidRequest, "compile the condition", "", "%w", err)
	}
	return in, nil
}

func (in *Inspector) schema(id field.ID) (*field.Schema, error) {
	switch {
	case in.schemas[id] != nil || in.unusable[id] != nil:
		return in.schemas[id], in.unusable[id]
	case in.outage != nil:
		return nil, in.outage
	case len(in.unusable) == maxUnusableIDs:
		return nil, fmt.Errorf("schema %s was not looked up, because %d other IDs were unusable", id, maxUnusableIDs)
	}
	schema, err := in.lookup(id)
	switch {
	case errors.Is(err, field.ErrUnavailable):
		in.outage = err
	case err != nil:
		in.unusable[id] = err
	default:
		in.schemas[id] = schema
	}
	return schema, err
}

func (in *Inspector) decode(value []byte, headers []plugins.Header) (field.Value, field.Format, error) {
	format := field.JSON
	if id, framed := field.SchemaID(value, headers); framed {
		schema, err := in.schema(id)
		if err != nil {
			return field.Value{}, "", err
		}
		format = schema.Format()
	}
	if in.decoders[format] == nil {
		in.decoders[format] = field.NewDecoder(format, in.schema)
	}
	decoded, err := in.decoders[format].Decode(value, headers)
	return decoded, format, err
}

func headersOf(r batch.Record) []plugins.Header {
	headers := make([]plugins.Header, len(r.Headers))
	for i, h := range r.Headers {
		headers[i] = plugins.Header(h)
	}
	return headers
}

// Matches reports whether a record satisfies the condition, if there is one. A record that could not be
// examined does not, and is added to missed. Matches fails if the schema registry is unavailable, the caller
// has left, or the condition is too costly for most records.
func (in *Inspector) Matches(r batch.Record, missed *client.Unexamined) (bool, error) {
	if in.where == nil {
		return true, nil
	}
	if err := in.stopped(); err != nil {
		return false, err
	}
	record := plugins.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value, Headers: headersOf(r)}
	matches, err := in.where.Matches(&record, in.now, func() (field.Value, error) {
		value, _, err := in.decode(record.Value, record.Headers)
		return value, err
	})
	switch {
	case errors.Is(err, field.ErrUnavailable):
		return false, tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("evaluate the condition: %w", err))
	case errors.Is(err, rules.ErrTooCostly):
		return false, tiers.E(tiers.InvalidRequest, "evaluate the condition", "", "%w", err)
	case errors.Is(err, rules.ErrInapplicable):
		missed.Inapplicable++
	case err != nil:
		missed.Add(client.Unexamined{Records: 1, Offset: int64(r.Offset), Cause: err.Error()})
	}
	return matches, nil
}

// Show returns a value as JSON of at most limit bytes, or the reason why it cannot. It returns nil for a
// value without a schema ID.
func (in *Inspector) Show(value []byte, headers []plugins.Header, limit int) *client.Decoded {
	id, framed := field.SchemaID(value, headers)
	if !framed || value == nil {
		return nil
	}
	decoded, format, err := in.decode(value, headers)
	var text []byte
	if err == nil {
		text, err = decoded.JSON(limit)
	}
	out := &client.Decoded{Format: string(format), SchemaID: id.String(), JSON: string(text)}
	if err != nil {
		out.Error = err.Error()
	}
	return out
}

// ShowRecord is Show for a record of the log.
func (in *Inspector) ShowRecord(r batch.Record, limit int) *client.Decoded {
	return in.Show(r.Value, headersOf(r), limit)
}
