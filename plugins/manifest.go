package plugins

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Kind is the type of decisions that a policy makes.
type Kind string

// The kinds of policies. One module may be both.
const (
	Retention  Kind = "retention"
	Compaction Kind = "compaction"
)

// Capability is a permission that the operator must grant. None gives access to files, the network
// or a clock.
type Capability string

// The capabilities.
const (
	MayExpire      Capability = "expire"       // propose to expire segments
	MayDropLatest  Capability = "drop_latest"  // drop a record that is the newest of its key
	MayReadValues  Capability = "read_values"  // see the beginning of values
	MayReadHeaders Capability = "read_headers" // see headers
	MayReplace     Capability = "replace"      // replace the value or headers of a record
)

// Manifest declares a policy's identity and requirements.
type Manifest struct {
	Name         string          `json:"name"`
	Version      string          `json:"version"`
	Kinds        []Kind          `json:"kinds"`
	ABIMinor     int             `json:"abi_minor,omitempty"`
	Reasons      []string        `json:"reasons,omitempty"` // indexed by Decision.Reason
	Metrics      []string        `json:"metrics,omitempty"` // names of the policy's counters
	Config       json.RawMessage `json:"config_schema,omitempty"`
	Needs        Needs           `json:"needs,omitzero"`
	Capabilities []Capability    `json:"capabilities,omitempty"`

	// DropSuperseded makes the host drop superseded records, so that the policy sees only survivors.
	// Without it, a superseded record stays unless the policy drops it.
	DropSuperseded bool `json:"drop_superseded,omitempty"`
	// Fields lists paths in a record's value, such as customer.email. The host decodes the value, passes
	// these fields to the policy, and applies the policy's edits of them.
	Fields []string `json:"fields,omitempty"`
	// Thin requests Record.NotLast, which costs a second read of the topic.
	Thin *Thinning `json:"thin,omitempty"`
}

// Needs lists the input and resources that a policy requests. Zero fields take defaults.
type Needs struct {
	ValuePrefix uint32 `json:"value_prefix,omitempty"` // bytes of each value
	Headers     bool   `json:"headers,omitempty"`
	ArenaBytes  uint32 `json:"arena_bytes,omitempty"` // initial buffer size for input and output
	MemoryPages uint32 `json:"memory_pages,omitempty"`
	FuelPerItem int64  `json:"fuel_per_item,omitempty"`

	// FirstTimestamp requests Segment.FirstTimestamp, which costs the node one read per segment.
	FirstTimestamp bool `json:"first_timestamp,omitempty"`
	// Newer requests Record.Newer, which costs a second read of an uncompacted topic.
	Newer bool `json:"newer,omitempty"`
	// DataSet requests lookups in the data set that is attached with the policy.
	DataSet bool `json:"dataset,omitempty"`
	// DataSetValues requires that data set to have a value for each key.
	DataSetValues bool `json:"dataset_values,omitempty"`
}

// ReadsDataSet reports whether the policy needs a data set to make decisions of a kind. Before
// FieldsMinor, only compaction had one.
func (m Manifest) ReadsDataSet(k Kind) bool {
	return m.Needs.DataSet && (k == Compaction || m.ABIMinor >= FieldsMinor)
}

// RecordsMinor is the ABI minor version that added MayReplace, Needs.Newer and Needs.DataSet.
const RecordsMinor = 2

// SurvivorsMinor is the ABI minor version that added Manifest.DropSuperseded.
const SurvivorsMinor = 3

// IdentifiersMinor is the ABI minor version from which decimals and binary UUIDs are passed as text. It is
// the newest one.
const IdentifiersMinor = 4

// Size limits of a manifest.
const (
	MaxManifest = 64 << 10 // bytes
	MaxReasons  = 256
	MaxMetrics  = 16
	MaxArena    = 32 << 20 // bytes
	maxText     = 200      // bytes of a reason
)

var (
	nameForm    = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$`)
	versionForm = regexp.MustCompile(`^[0-9A-Za-z]([0-9A-Za-z.+-]{0,62}[0-9A-Za-z])?$`)
	metricForm  = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)
)

// ParseManifest decodes and validates a manifest. Unknown fields are an error.
func ParseManifest(raw []byte) (Manifest, error) {
	var m Manifest
	if len(raw) > MaxManifest {
		return m, fmt.Errorf("the manifest has %d bytes; the limit is %d", len(raw), MaxManifest)
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&m); err != nil {
		return m, fmt.Errorf("manifest: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return m, errors.New("manifest: unexpected data after the JSON object")
	}
	return m, m.Valid()
}

// Valid returns nil if m can be used, else an error that names the field.
func (m Manifest) Valid() error {
	switch {
	case !nameForm.MatchString(m.Name):
		return fmt.Errorf("manifest: name %q must have 1 to 63 characters from a-z, 0-9, '.', '_' and '-', with a letter or digit at both ends", m.Name)
	case !versionForm.MatchString(m.Version):
		return fmt.Errorf("manifest: version %q is invalid; use a form like 1.2.3", m.Version)
	case len(m.Kinds) == 0:
		return fmt.Errorf("manifest: kinds is empty; list %q, %q or both", Retention, Compaction)
	case repeats(m.Kinds):
		return fmt.Errorf("manifest: kinds %q contain a duplicate", m.Kinds)
	case m.ABIMinor < 0 || m.ABIMinor > IdentifiersMinor:
		return fmt.Errorf("manifest: abi_minor %d is not supported; this release supports 0 to %d",
			m.ABIMinor, IdentifiersMinor)
	case len(m.Reasons) > MaxReasons:
		return fmt.Errorf("manifest: %d reasons are listed; the limit is %d", len(m.Reasons), MaxReasons)
	case len(m.Metrics) > MaxMetrics:
		return fmt.Errorf("manifest: %d metrics are listed; the limit is %d", len(m.Metrics), MaxMetrics)
	case repeats(m.Metrics):
		return fmt.Errorf("manifest: metrics %q contain a duplicate", m.Metrics)
	case m.Needs.ArenaBytes > MaxArena:
		return fmt.Errorf("manifest: needs.arena_bytes %d (the size of the policy's input buffer) exceeds the limit of %d", m.Needs.ArenaBytes, MaxArena)
	case m.Needs.FuelPerItem < 0:
		return fmt.Errorf("manifest: needs.fuel_per_item %d is negative", m.Needs.FuelPerItem)
	case repeats(m.Capabilities):
		return fmt.Errorf("manifest: capabilities %q contain a duplicate", m.Capabilities)
	}
	return errors.Join(m.validWords(), m.validNeeds(), m.validFields(), m.validThinning())
}

func (m Manifest) validWords() error {
	for _, k := range m.Kinds {
		if k != Retention && k != Compaction {
			return fmt.Errorf("manifest: kind %q is unknown; use %q or %q", k, Retention, Compaction)
		}
	}
	for _, c := range m.Capabilities {
		if !slices.Contains(capabilities(), c) {
			return fmt.Errorf("manifest: capability %q is unknown", c)
		}
	}
	for _, r := range m.Reasons {
		if r == "" || len(r) > maxText || strings.ContainsFunc(r, func(c rune) bool { return c < ' ' || c == 0x7f }) {
			return fmt.Errorf("manifest: reason %q must be one line of 1 to %d bytes", r, maxText)
		}
	}
	for _, name := range m.Metrics {
		if !metricForm.MatchString(name) {
			return fmt.Errorf("manifest: metric %q must start with a letter and have at most 63 characters from a-z, 0-9 and '_'", name)
		}
	}
	return nil
}

// validNeeds checks that access to record contents is declared as a capability.
func (m Manifest) validNeeds() error {
	if m.Needs.ValuePrefix > 0 && !m.Asks(MayReadValues) {
		return fmt.Errorf("manifest: needs.value_prefix requires the capability %q", MayReadValues)
	}
	if m.Needs.Headers && !m.Asks(MayReadHeaders) {
		return fmt.Errorf("manifest: needs.headers requires the capability %q", MayReadHeaders)
	}
	if m.Asks(MayReplace) && m.Needs.ValuePrefix == 0 && !m.Needs.Headers && len(m.Fields) == 0 {
		return fmt.Errorf("manifest: the capability %q requires needs.value_prefix or needs.headers, or fields", MayReplace)
	}
	if m.Needs.DataSetValues && (m.ABIMinor < FieldsMinor || !m.Needs.DataSet) {
		return fmt.Errorf(`manifest: needs.dataset_values requires "abi_minor": %d and needs.dataset`, FieldsMinor)
	}
	if m.Needs.DataSet && m.ABIMinor < FieldsMinor && !m.Decides(Compaction) {
		return fmt.Errorf(`manifest: needs.dataset requires "abi_minor": %d in a retention policy`, FieldsMinor)
	}
	usesRecords := m.Asks(MayReplace) || m.Needs.Newer || m.Needs.DataSet && m.ABIMinor < FieldsMinor
	if usesRecords && (m.ABIMinor < RecordsMinor || !m.Decides(Compaction)) {
		return fmt.Errorf(`manifest: needs.newer, needs.dataset and the capability %q require "abi_minor": %d `+
			"and the kind %q", MayReplace, RecordsMinor, Compaction)
	}
	if m.DropSuperseded && (m.ABIMinor < SurvivorsMinor || !m.Decides(Compaction)) {
		return fmt.Errorf(`manifest: drop_superseded requires "abi_minor": %d and the kind %q`,
			SurvivorsMinor, Compaction)
	}
	if m.DropSuperseded && m.Needs.Newer {
		return errors.New("manifest: drop_superseded drops the older versions that needs.newer counts; " +
			"remove drop_superseded to keep some of them")
	}
	return nil
}

// Asks reports whether the policy requests a capability.
func (m Manifest) Asks(c Capability) bool { return slices.Contains(m.Capabilities, c) }

// Decides reports whether the policy implements kind k.
func (m Manifest) Decides(k Kind) bool { return slices.Contains(m.Kinds, k) }

func repeats[T comparable](list []T) bool {
	for i, v := range list {
		if slices.Contains(list[:i], v) {
			return true
		}
	}
	return false
}
