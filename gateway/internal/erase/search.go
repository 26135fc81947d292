package erase

// The search for listed identifiers in the records that a request leaves. It only counts (ERASE-S1).

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

const (
	// Outside a dry run, the values that can only cause a warning are sampled after the first ones.
	unsampledValues = 1000
	sampleEvery     = 64

	// maxErasedKeys limits searcher.erasedKeys. Beyond it, every tombstone with a listed key counts.
	maxErasedKeys = 1 << 18
)

// errOutage replaces the registry's error, whose schema ID may be a record's data that the search has misread.
var errOutage = fmt.Errorf("search the records that stay: %w; check the schema_registry settings", field.ErrUnavailable)

// searchPlan is the stored part of a search.
type searchPlan struct {
	Text      bool     `json:"text,omitempty"`      // the list is text
	Variants  bool     `json:"variants,omitempty"`  // its other readings are stored
	Dismissed []string `json:"dismissed,omitempty"` // places, or "" for all
}

// sighting is a listed identifier, or something like one, in the current record.
type sighting struct {
	kind, place string
	text        []byte // normalized
}

// searcher examines the records of one partition, each right after its judge has compared it.
type searcher struct {
	*judge
	plan       searchPlan
	variants   *dataset.Set // may be nil
	exhaustive bool

	findings   []client.EraseFinding
	erasedKeys map[selection.KeyHash]bool // that hold the identifier by which one of their records matched
	sampled    int
	opaqueKeys int64 // binary keys in no known format
	textKeys   bool  // some key does not begin with a zero byte

	sightings []sighting
	path      []pathStep
	embedded  [maxEmbedding]*field.Decoder // by depth; nil until needed
	unread    client.EraseFinding          // has a count if an outage hid a part of the current record
}

func newSearcher(j *judge, plan searchPlan, variants *dataset.Set, exhaustive bool) *searcher {
	return &searcher{
		judge: j, plan: plan, variants: variants, exhaustive: exhaustive, erasedKeys: map[selection.KeyHash]bool{},
		unread: client.EraseFinding{Kind: client.FindingUnread, Place: otherPlaces},
	}
}

// resembles reports whether text is listed, exactly or nearly.
func (s *searcher) resembles(text []byte) bool { return s.list.Has(text) || s.isNear(text) }

func (s *searcher) isNear(text []byte) bool {
	if !s.plan.Text {
		return false
	}
	plain := normalize(text)
	return !bytes.Equal(plain, text) && s.list.Has(plain) || s.variants != nil && s.variants.Contains(plain)
}

// see notes a place once for each record.
func (s *searcher) see(kind, place string, text []byte) {
	if len(s.sightings) <= maxFindings && !slices.ContainsFunc(s.sightings, func(x sighting) bool {
		return x.place == place
	}) {
		s.sightings = append(s.sightings, sighting{kind, place, normalize(text)})
	}
}

// observe implements selection.Records.Observe.
func (s *searcher) observe(r *batch.Record, erased bool) error {
	s.sightings, s.unread.Records, s.unread.Others = s.sightings[:0], 0, 0
	s.lookups.searching = true
	defer func() { s.lookups.searching = false }()
	s.textKeys = s.textKeys || len(r.Key) > 0 && (r.Key[0] != 0 || erased)
	byField := len(s.by.Fields)+len(s.by.Headers) > 0
	if erased && byField {
		return s.rememberKey(r)
	}
	if erased {
		return nil
	}
	for _, c := range s.compared {
		if s.isNear(c.text) {
			s.see(client.FindingNear, c.place, c.text)
		} else if inner := s.findEmbedded(c.text, 0); inner != nil && !strings.HasPrefix(c.place, wholeKey) {
			s.see(client.FindingEmbedded, c.place, inner)
		}
	}
	if err := errors.Join(s.searchKey(r), s.searchContent(r)); err != nil {
		return err
	}
	for _, x := range s.sightings {
		counts := len(s.compared) == 0
		switch {
		case x.kind == client.FindingNear:
			counts = true
		case x.kind == client.FindingEmbedded: // naming the string must not turn the finding into a warning
			counts = counts || slices.ContainsFunc(s.compared, func(c comparison) bool { return c.place == x.place })
		case x.kind == client.FindingKey && byField && r.Value == nil && !s.by.Key:
			counts = !s.identified && (len(s.erasedKeys) == maxErasedKeys || s.erasedKeys[selection.HashKey(r.Key)])
		case x.kind == client.FindingKey:
			counts = !s.identified
		}
		s.count(x, counts)
	}
	if s.unread.Records+s.unread.Others > 0 {
		s.findings = addFinding(s.findings, s.unread)
	}
	return nil
}

// checkOutage handles the error of a decoder. Only a request that needs the registry anyway waits for it.
// counts means that an identifier in the undecoded bytes would make the request incomplete.
func (s *searcher) checkOutage(err error, counts bool) error {
	switch {
	case !s.lookups.unread || !errors.Is(err, field.ErrUnavailable):
	case s.lookups.down && s.needsRegistry():
		return errOutage
	case counts:
		s.unread.Records, s.unread.Others = 1, 0
	case s.unread.Records == 0:
		s.unread.Others = 1
	}
	return nil
}

func (s *searcher) count(x sighting, counts bool) {
	f := client.EraseFinding{Kind: x.kind, Place: x.place, Others: 1, OnlyNumbers: field.IsNumeral(x.text)}
	if counts {
		f.Records, f.Others = 1, 0
	}
	s.findings = addFinding(s.findings, f)
}

// rememberKey notes the key of a matching record if it names the same customer, as its tombstone then does.
func (s *searcher) rememberKey(r *batch.Record) error {
	err := s.searchKey(r)
	for _, x := range s.sightings {
		same := func(c comparison) bool { return bytes.Equal(normalize(c.text), x.text) }
		if len(s.erasedKeys) < maxErasedKeys && slices.ContainsFunc(s.compared, same) {
			s.erasedKeys[selection.HashKey(r.Key)] = true
		}
	}
	return err
}

// result returns the findings of the partition.
func (s *searcher) result() []client.EraseFinding {
	decodes := slices.ContainsFunc(s.readings, func(r keyReading) bool { return r.format != textKey })
	if s.opaqueKeys == 0 || s.textKeys || !s.plan.Text || decodes || len(s.by.Fields)+len(s.by.Headers) > 0 {
		return s.findings
	}
	opaque := client.EraseFinding{Kind: client.FindingBinary, Place: wholeKey, Records: s.opaqueKeys}
	return addFinding(s.findings, opaque)
}

// searchKey tries every reading of the key, because several can fit: a schema ID can look like a timestamp.
func (s *searcher) searchKey(r *batch.Record) error {
	understood := len(r.Key) == 0
	for _, f := range framings() {
		inner := f.inner(r.Key)
		// The window of a Long from 16 to 1023 also has the layout of a window store's Integer 0.
		if len(inner) == 0 || f == windowStore && string(inner) == "\x00\x00\x00\x00" && window.inner(r.Key) != nil {
			continue
		}
		known, err := s.searchInner(f, inner)
		if err != nil {
			return err
		}
		understood = understood || known
	}
	if !understood {
		s.opaqueKeys++
	}
	return nil
}

// searchInner reports whether a key, without its framing, is in a known format.
func (s *searcher) searchInner(f framing, key []byte) (known bool, _ error) {
	for _, format := range keyFormats() {
		reading, text := keyReading{framing: f, format: format}, format.scalar(key)
		whole := format == textKey && f == unframed
		switch {
		case text == nil, whole && s.by.Key, format == uuidKey && len(key) == len(text), !s.resembles(text):
		case whole:
			s.see(client.FindingKey, wholeKey, text)
		default:
			s.see(client.FindingKey, keyPlace+reading.String(), text)
		}
		if !format.hasFields() || field.IsNumeral(key) {
			continue
		}
		v, fits, err := format.decode(s.keys, key, s.headers)
		if err := s.checkOutage(err, !s.identified); err != nil {
			return false, err
		}
		if fits && err == nil {
			s.walk(v, &keyReading{framing: f, format: format})
			return true, nil
		}
	}
	// Without a registry, a large Long cannot be told from a short key with a schema ID.
	isLong := len(key) == 8 && (s.hasRegistry || bytes.HasPrefix(key, []byte{0, 0, 0, 0, 0}))
	return key[0] != 0 || len(key) == 4 || isLong, nil
}

// searchContent examines the headers and the value.
func (s *searcher) searchContent(r *batch.Record) error {
	if len(s.compared) > 0 && !s.exhaustive {
		s.sampled++
		if s.sampled > unsampledValues && s.sampled%sampleEvery != 0 {
			return nil
		}
	}
	for _, h := range r.Headers {
		switch kind, text := s.find(client.FindingHeader, h.Value); {
		case kind == "":
		case s.mayIdentify([]byte(h.Key)):
			s.see(client.FindingElsewhere, otherPlaces, text)
		default:
			s.see(kind, headerPlace+h.Key, text)
		}
	}
	value := s.value
	if len(s.paths) == 0 && len(r.Value) > 0 {
		var err error
		value, err = s.values.Decode(r.Value, s.headers)
		if err := s.checkOutage(err, len(s.compared) == 0); err != nil {
			return err
		}
	}
	if value != (field.Value{}) {
		s.walk(value, nil)
	}
	return nil
}

// pathStep leads to the field that is being examined.
type pathStep struct {
	name   []byte
	parent field.Value
}

// walk examines a field of the value, or of the key under a reading.
func (s *searcher) walk(v field.Value, key *keyReading) {
	if v.Width() == 0 || v.IsLogical() {
		text, err := s.identifier(v)
		if err != nil {
			return
		}
		if kind, found := s.find(client.FindingField, text); kind != "" {
			s.seeField(kind, found, key)
		}
		return
	}
	for name, child := range v.Children() {
		if v.IsEnvelope() && string(name) == "schema" {
			continue
		}
		if len(name) > 0 && !v.HasFixedNames() && s.resembles(name) {
			s.see(client.FindingElsewhere, otherPlaces, name)
		}
		s.path = append(s.path, pathStep{name, v})
		s.walk(child, key)
		s.path = s.path[:len(s.path)-1]
	}
}

func (s *searcher) identifier(v field.Value) ([]byte, error) {
	list := field.Listing{Spelling: field.AsBytes, Has: s.list.Has}
	if s.plan.Text {
		list.Spelling = field.AsText
	}
	return list.Identifier(v)
}

// seeField notes the current path, with [*] for positions and for names that are data (ERASE-S2).
func (s *searcher) seeField(kind string, text []byte, key *keyReading) {
	path := make(field.Path, len(s.path))
	for i, step := range s.path {
		path[i] = field.Step{Name: string(step.name), Index: field.ByName}
		if p := step.parent; p.Kind() == field.List || p.IsMap() || !p.HasFixedNames() && s.mayIdentify(step.name) {
			path[i] = field.Step{Index: field.Every}
		}
	}
	switch name := path.String(); {
	case len(name) > maxName, name == "" && key == nil:
		s.see(client.FindingElsewhere, otherPlaces, text)
	case key != nil && kind == client.FindingEmbedded:
		s.see(client.FindingKey, otherPlaces, text)
	case key != nil:
		s.see(client.FindingKey, keyPlace+keyReading{key.framing, key.format, path}.String(), text)
	default:
		s.see(kind, fieldPlace+name, text)
	}
}

// mayIdentify reports whether a name that no schema declares could be or contain somebody's identifier.
func (s *searcher) mayIdentify(name []byte) bool {
	const maxCuts = 32 // limits the pairs to look up
	isSeparator := func(c rune) bool { return c == '_' || c == '-' || c == '.' || c == ' ' }
	cuts, previous := make([]int, 0, maxCuts), '_' // where a word begins or ends
	for i, c := range string(name) {
		if !unicode.IsLetter(c) && !isSeparator(c) || i >= maxName || len(cuts) >= maxCuts {
			return true
		}
		if isSeparator(c) || isSeparator(previous) || unicode.IsUpper(c) && !unicode.IsUpper(previous) {
			cuts = append(cuts, i)
		}
		previous = c
	}
	cuts = append(cuts, len(name))
	for i, start := range cuts {
		if slices.ContainsFunc(cuts[i+1:], func(end int) bool { return s.resembles(name[start:end]) }) {
			return true
		}
	}
	return false
}
