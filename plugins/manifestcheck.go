package plugins

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Valid returns nil if m can be used, else an error with a line for each mistake.
func (m Manifest) Valid() error {
	var found mistakes
	m.checkWords(&found)
	m.checkSizes(&found)
	m.checkRequirements(&found)
	return errors.Join(found...)
}

type mistakes []error

func (m *mistakes) addIf(wrong bool, format string, args ...any) {
	if wrong {
		*m = append(*m, fmt.Errorf("manifest: "+format, args...))
	}
}

func (m Manifest) checkWords(found *mistakes) {
	found.addIf(!nameForm.MatchString(m.Name),
		"name %q must have 1 to 63 characters from a-z, 0-9, '.', '_' and '-', with a letter or digit at both ends", m.Name)
	found.addIf(!versionForm.MatchString(m.Version), "version %q is invalid; use a form like 1.2.3", m.Version)
	found.addIf(len(m.Kinds) == 0, "kinds is empty; list %q, %q or both", Retention, Compaction)
	found.addIf(repeats(m.Kinds), "kinds %q contain a duplicate", m.Kinds)
	found.addIf(repeats(m.Metrics), "metrics %q contain a duplicate", m.Metrics)
	found.addIf(repeats(m.Capabilities), "capabilities %q contain a duplicate", m.Capabilities)
	found.addIf(repeats(m.Fields), "fields contains a duplicate")
	found.addIf(m.Thin != nil && m.Thin.Every == "", `thin requires a period, such as "every": "1h"`)
	for _, k := range m.Kinds {
		found.addIf(k != Retention && k != Compaction, "kind %q is unknown; use %q or %q", k, Retention, Compaction)
	}
	for _, c := range m.Capabilities {
		found.addIf(!slices.Contains(capabilities(), c), "capability %q is unknown", c)
	}
	isControl := func(c rune) bool { return c < ' ' || c == 0x7f }
	for _, r := range m.Reasons {
		found.addIf(r == "" || len(r) > maxText || strings.ContainsFunc(r, isControl),
			"reason %q must be one line of 1 to %d bytes", r, maxText)
	}
	for _, name := range m.Metrics {
		found.addIf(!metricForm.MatchString(name),
			"metric %q must start with a letter and have at most 63 characters from a-z, 0-9 and '_'", name)
	}
}

func (m Manifest) checkSizes(found *mistakes) {
	found.addIf(m.ABIMinor < 0 || m.ABIMinor > IdentifiersMinor,
		"abi_minor %d is not supported; this release supports 0 to %d", m.ABIMinor, IdentifiersMinor)
	found.addIf(len(m.Reasons) > MaxReasons, "%d reasons are listed; the limit is %d", len(m.Reasons), MaxReasons)
	found.addIf(len(m.Metrics) > MaxMetrics, "%d metrics are listed; the limit is %d", len(m.Metrics), MaxMetrics)
	found.addIf(len(m.Fields) > MaxFields, "%d fields are listed; the limit is %d", len(m.Fields), MaxFields)
	found.addIf(m.Needs.ArenaBytes > MaxArena,
		"needs.arena_bytes %d (the size of the policy's input buffer) exceeds the limit of %d", m.Needs.ArenaBytes, MaxArena)
	found.addIf(m.Needs.FuelPerItem < 0, "needs.fuel_per_item %d is negative", m.Needs.FuelPerItem)
}

// feature is a part of a manifest, with the declarations that must accompany it.
type feature struct {
	name       string
	used       bool
	minor      int
	compaction bool
	capability Capability // may be empty
}

func (m Manifest) usedFeatures() []feature {
	dataSetMinor := FieldsMinor
	if m.Decides(Compaction) {
		dataSetMinor = RecordsMinor
	}
	return slices.DeleteFunc([]feature{
		{"needs.value_prefix", m.Needs.ValuePrefix > 0, 0, false, MayReadValues},
		{"needs.headers", m.Needs.Headers, 0, false, MayReadHeaders},
		{"needs.newer", m.Needs.Newer, RecordsMinor, true, ""},
		{"needs.dataset", m.Needs.DataSet, dataSetMinor, false, ""},
		{"needs.dataset_values", m.Needs.DataSetValues, FieldsMinor, false, ""},
		{`the capability "replace"`, m.Asks(MayReplace), RecordsMinor, true, ""},
		{"drop_superseded", m.DropSuperseded, SurvivorsMinor, true, ""},
		{"fields", len(m.Fields) > 0, FieldsMinor, true, MayReadValues},
		{"thin", m.Thin != nil, ThinningMinor, true, ""},
	}, func(f feature) bool { return !f.used })
}

// LowestMinor returns the lowest ABI minor version that has all features of m.
func (m Manifest) LowestMinor() (minor int) {
	for _, f := range m.usedFeatures() {
		minor = max(minor, f.minor)
	}
	return minor
}

// checkRequirements suggests lines that satisfy all features together, so that one edit is enough.
func (m Manifest) checkRequirements(found *mistakes) {
	features, granted := m.usedFeatures(), slices.Clone(m.Capabilities)
	var newest feature
	for _, f := range features {
		if f.minor > newest.minor {
			newest = f
		}
		if f.capability != "" && !slices.Contains(granted, f.capability) {
			granted = append(granted, f.capability)
		}
	}
	found.addIf(newest.used && m.ABIMinor < newest.minor, `%s requires "abi_minor": %d`, newest.name, newest.minor)
	list, _ := json.Marshal(granted) // it has only strings
	for _, f := range features {
		found.addIf(f.compaction && !m.Decides(Compaction), `%s requires the kind %q; add it to "kinds"`, f.name, Compaction)
		found.addIf(f.capability != "" && !m.Asks(f.capability),
			`%s requires the capability %q; write "capabilities": %s`, f.name, f.capability, list)
	}
	found.addIf(m.Asks(MayReplace) && m.Needs.ValuePrefix == 0 && !m.Needs.Headers && len(m.Fields) == 0,
		`the capability %q requires needs.value_prefix, fields or %s; to replace values, write `+
			`"needs": {"value_prefix": 65536} and list the capability %q`, MayReplace, m.missingForHeaders(), MayReadValues)
	found.addIf(m.Needs.DataSetValues && !m.Needs.DataSet,
		`needs.dataset_values requires needs.dataset; add "dataset": true to "needs"`)
	found.addIf(m.DropSuperseded && m.Needs.Newer,
		"drop_superseded drops the older versions that needs.newer counts; remove drop_superseded to keep some of them")
}

// missingForHeaders names what an author must add for the policy to see headers. The build usually derives
// needs.headers from the capability.
func (m Manifest) missingForHeaders() string {
	if m.Asks(MayReadHeaders) {
		return "needs.headers"
	}
	return `the capability "read_headers"`
}
