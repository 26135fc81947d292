package erase

// Many bytes only look like Confluent's framing: a large Long, a timestamp, or one hash in 128. The search
// must neither flood the registry with such IDs, nor make a request by key wait for the registry.

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins/field"
)

// maxMisses is how many doubtful IDs of each likelihood may turn out to be unknown. After that, the search
// looks up only those of the topic's own subjects.
const maxMisses = 8

// lookups limits the requests that a search sends to the registry. It does not limit those for named places.
type lookups struct {
	searching bool       // the current lookup is for the search
	id        likelihood // of its ID
	down      bool       // a lookup for the search has met an outage
	misses    [unlikelyID + 1]int

	// ownIDs returns the IDs of the topic's subjects, and asks the registry only once. It may be nil.
	ownIDs func() ([]field.ID, error)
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
		if l.down || l.misses[l.id] >= maxMisses && !l.isOwn(id) {
			return nil, field.ErrUnavailable
		}
		schema, err := lookup(id)
		l.down = errors.Is(err, field.ErrUnavailable)
		if err != nil && l.id != likelyID {
			l.misses[l.id]++
		}
		return schema, err
	}
}

// isOwn reports whether one of the topic's subjects has an ID, and notes an outage.
func (l *lookups) isOwn(id field.ID) bool {
	if l.ownIDs == nil {
		return false
	}
	ids, err := l.ownIDs()
	l.down = err != nil
	return slices.Contains(ids, id)
}

// likelihood rates bytes that look like a schema ID.
type likelihood int

const (
	likelyID likelihood = iota
	// ambiguousID also fits another format, as an Avro key of eight bytes fits a Long. Only the registry
	// can tell them apart, so during an outage the record has not been searched.
	ambiguousID
	unlikelyID
)

// rateSchemaID rates the start of raw. Registries count their IDs from 1 or 100001, and serializers put
// GUIDs into headers.
func rateSchemaID(raw []byte) likelihood {
	const longBytes, uuidBytes, maxID = 8, 16, 1 << 24
	all := framings()
	fits := func(f framing) bool { return f != unframed && f.inner(raw) != nil }
	switch id, framed := field.SchemaID(raw, nil); {
	case !framed: // any ID is in a header
		return likelyID
	case id.Number <= 0 || id.Number >= maxID:
		return unlikelyID
	case len(raw) == longBytes || len(raw) == uuidBytes || slices.ContainsFunc(all[:], fits):
		return ambiguousID
	}
	return likelyID
}
