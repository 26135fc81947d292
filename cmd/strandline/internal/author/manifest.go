package author

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/wasm"
)

// Draft is a manifest as its author wrote it. The build adds the values that follow from the module and from
// the rest of the manifest. It never changes a declared value, even a zero, and never adds a capability.
type Draft struct {
	Manifest plugins.Manifest
	declared declarations
}

// declarations tells a declared zero from an omitted value, which is nil.
type declarations struct {
	ABIMinor *int `json:"abi_minor"`
	Needs    struct {
		Headers       *bool `json:"headers"`
		DataSet       *bool `json:"dataset"`
		DataSetValues *bool `json:"dataset_values"`
	} `json:"needs"`
}

// ReadManifest reads a policy.json file, which may start with a byte order mark. It reports the mistakes that no
// module could make up for, so that they cost no compilation.
func ReadManifest(file string) (Draft, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return Draft{}, err
	}
	d, err := parseDraft(bytes.TrimPrefix(raw, []byte("\ufeff")))
	if err != nil {
		return d, fmt.Errorf("%s: %w", file, err)
	}
	return d, nil
}

func parseDraft(raw []byte) (d Draft, err error) {
	if d.Manifest, err = plugins.DecodeManifest(raw); err != nil {
		return d, err
	}
	if err := json.Unmarshal(raw, &d.declared); err != nil {
		return d, err
	}
	m, err := d.complete(wasm.Uses{})
	if err == nil {
		_, err = rules.PathsOf(m)
	}
	return d, err
}

// complete returns the manifest for a module.
func (d Draft) complete(uses wasm.Uses) (plugins.Manifest, error) {
	m, needs := d.Manifest, d.declared.Needs
	if needs.Headers == nil {
		// The capability may be there only for a thin rule, which the node evaluates.
		m.Needs.Headers = m.Needs.Headers || m.Asks(plugins.MayReadHeaders) && m.Thin == nil
	}
	if needs.DataSet == nil {
		m.Needs.DataSet = m.Needs.DataSet || m.Needs.DataSetValues || uses.Keys
	}
	if needs.DataSetValues == nil {
		m.Needs.DataSetValues = m.Needs.DataSetValues || m.Needs.DataSet && uses.Values
	}
	lowest := max(m.LowestMinor(), uses.Minor)
	switch {
	case d.declared.ABIMinor != nil || m.ABIMinor != 0:
		if m.ABIMinor < lowest {
			return m, errors.Join(m.Valid(), fmt.Errorf(`manifest: "abi_minor": %d is too low for this policy, `+
				`which requires "abi_minor": %d; remove it, and the build chooses one`, m.ABIMinor, lowest))
		}
	case len(m.Fields) > 0:
		// Lower versions pass a decimal as bytes, which can spell another ID. Starting here also keeps a later
		// call of ValidUntil from changing what the policy sees.
		m.ABIMinor = max(lowest, plugins.IdentifiersMinor)
	case m.Decides(plugins.Retention) && m.Needs.DataSet:
		m.ABIMinor = max(lowest, plugins.FieldsMinor) // a policy of both kinds may look keys up in either
	case m.Decides(plugins.Retention) && uses.Sizes:
		m.ABIMinor = max(lowest, 1)
	default:
		m.ABIMinor = lowest
	}
	return m, m.Valid()
}
