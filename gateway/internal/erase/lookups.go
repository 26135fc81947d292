package erase

// Many bytes only look like Confluent's framing: a large Long, a timestamp, or one hash in 128. The search
// must neither flood the registry with such IDs, nor make a request by key wait for the registry. After
// a few unknown IDs, it therefore reads the list of all IDs, and looks up only those (ERASE-S5).

import (
	"errors"
	"fmt"
	"sync"

	"github.com/strandline-io/strandline/plugins/field"
)

const (
	// maxMisses is how many IDs may turn out to be unknown before the search reads the list.
	maxMisses = 8
	// maxUnlistedMisses applies if the registry refuses the list. More than that count as an outage.
	maxUnlistedMisses = 1000
	// keptIDLists limits Service.schemaIDs. A part that loses its entry only asks the registry again.
	keptIDLists = 4 * maxRounds
)

// errNoSchema means that some bytes have no usable schema. It wraps ErrUnavailable so that no decoder
// counts it, because a decoder stops looking up IDs after too many failures.
var errNoSchema = fmt.Errorf("not a schema ID: %w", field.ErrUnavailable)

// knownIDs is what the searches of one part have learned on this node. The part's records precede it,
// so a later schema cannot be theirs.
type knownIDs struct {
	mu     sync.Mutex
	all    map[field.ID]bool // nil until the list is read
	missed map[placedID]bool
}

// placedID includes the place, whose subject selects the registry's context.
type placedID struct {
	field.ID
	inKey bool
}

func newKnownIDs() *knownIDs { return &knownIDs{missed: map[placedID]bool{}} }

func (s *Service) knownIDsOf(sel selector) *knownIDs {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.schemaIDs[sel.ID] == nil {
		if s.schemaIDs == nil || len(s.schemaIDs) == keptIDLists {
			s.schemaIDs = map[string]*knownIDs{}
		}
		s.schemaIDs[sel.ID] = newKnownIDs()
	}
	return s.schemaIDs[sel.ID]
}

func (k *knownIDs) check(id placedID) (excluded, hasList bool, misses int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.missed[id] || k.all != nil && !k.all[id.ID], k.all != nil, len(k.missed)
}

func (k *knownIDs) addMiss(id placedID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.missed[id] = true
}

func (k *knownIDs) setList(all map[field.ID]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.all = all
}

// lookups limits the requests that a search sends to the registry. It does not limit those for named places.
type lookups struct {
	searching bool // the current lookup is for the search
	down      bool // a lookup for the search has met an outage
	unread    bool // the last lookup for the search has left open whether its ID has a schema

	known   *knownIDs
	listIDs func() (map[field.ID]bool, error) // nil once it has been called
}

// limit wraps a lookup, which may be nil.
func (l *lookups) limit(lookup field.Lookup, inKey bool) field.Lookup {
	if lookup == nil {
		return nil
	}
	return func(id field.ID) (*field.Schema, error) {
		if !l.searching {
			return lookup(id)
		}
		schema, err := l.search(lookup, placedID{id, inKey})
		l.unread = err != nil && !errors.Is(err, errNoSchema)
		return schema, err
	}
}

func (l *lookups) search(lookup field.Lookup, id placedID) (*field.Schema, error) {
	if id.Number <= 0 && id.GUID == [16]byte{} {
		return nil, errNoSchema
	}
	switch excluded, hasList, misses := l.known.check(id); {
	case excluded:
		return nil, errNoSchema
	case l.down:
		return nil, field.ErrUnavailable
	case hasList || misses < maxMisses:
	case l.listIDs != nil:
		if all, err := l.listIDs(); err == nil {
			l.known.setList(all)
		}
		l.listIDs = nil
		return l.search(lookup, id)
	case misses >= maxUnlistedMisses:
		return nil, field.ErrUnavailable
	}
	schema, err := lookup(id.ID)
	l.down = errors.Is(err, field.ErrUnavailable)
	if err != nil && !l.down {
		l.known.addMiss(id)
		return nil, errNoSchema
	}
	return schema, err
}
