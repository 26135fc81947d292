package erase

// Many bytes only look like Confluent's framing: a large Long, a timestamp, or one hash in 128. The search
// must neither flood the registry with such IDs, nor make a request by key depend on the registry.

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins/field"
)

// maxMisses is how many doubtful IDs may turn out to be unknown before the search stops looking them up.
const maxMisses = 8

// lookups limits the requests that a search sends to the registry. It does not limit those for named places.
type lookups struct {
	searching bool // the current lookup is for the search
	doubtful  bool // its ID is probably none
	down      bool // a lookup for the search has met an outage
	misses    int
}

// limit wraps a lookup, which may be nil. A skipped ID counts as unavailable, so no decoder remembers it.
func (l *lookups) limit(lookup field.Lookup) field.Lookup {
	if lookup == nil {
		return nil
	}
	return func(id field.ID) (*field.Schema, error) {
		if !l.searching {
			return lookup(id)
		}
		if l.down || l.doubtful && l.misses >= maxMisses {
			return nil, field.ErrUnavailable
		}
		schema, err := lookup(id)
		l.down = errors.Is(err, field.ErrUnavailable)
		if err != nil && l.doubtful {
			l.misses++
		}
		return schema, err
	}
}

// doubtfulFraming reports whether a schema ID at the start of raw has a likelier explanation. Registries
// count their IDs from 1 or 100001, and serializers put GUIDs into headers.
func doubtfulFraming(raw []byte) bool {
	const longBytes, uuidBytes, maxID = 8, 16, 1 << 24
	id, framed := field.SchemaID(raw, nil)
	if !framed {
		return false
	}
	all := framings()
	return id.Number <= 0 || id.Number >= maxID || len(raw) == longBytes || len(raw) == uuidBytes ||
		slices.ContainsFunc(all[:], func(f framing) bool { return f != unframed && f.inner(raw) != nil })
}
