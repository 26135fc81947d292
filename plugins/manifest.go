package plugins

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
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
	m, err := DecodeManifest(raw)
	if err != nil {
		return m, err
	}
	return m, m.Valid()
}

// DecodeManifest is ParseManifest without the validation, for a manifest that a build has yet to complete.
func DecodeManifest(raw []byte) (Manifest, error) {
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
	return m, nil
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
