package abi

import "fmt"

// The names of a module's exports, imports and manifest section.
const (
	AnyMarker       = "tlp_abi_"
	Marker          = AnyMarker + "1" // declares the ABI version; never called
	Alloc           = "tlp_alloc"
	Configure       = "tlp_configure"
	Retention       = "tlp_retention"
	Compaction      = "tlp_compaction"
	Initialize      = "_initialize"
	Memory          = "memory"
	Host            = "tlp" // the import module
	Log             = "log"
	Metric          = "metric"
	ManifestSection = "tlp.manifest"
)

// The imports of minor version 2.
const (
	ReplaceValue   = "replace_value"
	ReplaceHeaders = "replace_headers"
	InDataSet      = "in_dataset"
)

// The imports of minor version 3.
const (
	EditField = "edit_field"
	Lookup    = "lookup"
)

// ValidUntil is the import of minor version 4.
const ValidUntil = "valid_until"

// Magic numbers: four letters, the first one at the lowest address.
const (
	magicPass      = 'T' | 'L'<<8 | 'R'<<16 | '1'<<24
	magicDecisions = 'T' | 'L'<<8 | 'D'<<16 | '1'<<24
	magicBatch     = 'T' | 'L'<<8 | 'C'<<16 | '1'<<24
	magicVerdicts  = 'T' | 'L'<<8 | 'V'<<16 | '1'<<24
)

// Sizes of the fixed structures, in bytes.
const (
	passHeader    = 128
	storageSize   = 16 // appended to the pass header in minor version 1
	segmentStride = 64
	batchHeader   = 96
	recordStride  = 48
	newerSize     = 8 // appended to each record with Show.Newer or Show.Fields
	fieldSize     = 16
	outHeader     = 16
	decisionSize  = 8
)

// Attributes of a record. Bit 2 (4) is not used.
const (
	attrTombstone  = 1
	attrNullKey    = 2
	attrInTxn      = 8
	attrSuperseded = 16
	attrValueCut   = 32
	attrNotLast    = 64
)

// Status is the negative result of a failed call.
type Status int32

// The predefined statuses. Values of -100 and below are defined by the policy.
const (
	OK          Status = 0
	Internal    Status = -1
	BadConfig   Status = -2
	BadInput    Status = -3
	TooSmall    Status = -4 // the output buffer is too small
	Unsupported Status = -5
)

// Error describes the status.
func (s Status) Error() string {
	switch s {
	case OK:
		return "ok"
	case Internal:
		return "internal error in the policy"
	case BadConfig:
		return "the policy rejected its settings"
	case BadInput:
		return "the policy cannot decode its input"
	case TooSmall:
		return "the policy reports that its output buffer is too small"
	case Unsupported:
		return "the policy does not support this call"
	}
	return fmt.Sprintf("the policy returned error status %d", int32(s))
}

// SizesMarker is an optional export that is never called. It tells a build that the module can read the sizes
// which minor version 1 added to the input, because no import shows that.
const SizesMarker = "tlp_sizes"
