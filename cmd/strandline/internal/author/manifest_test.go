package author

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/wasm"
)

func TestBuildCompletesTheManifest(t *testing.T) {
	const (
		retention, compaction = `["retention"]`, `["compaction"]`
		fields                = compaction + `, "fields": ["id"], "capabilities": ["read_values"]`
		headers               = compaction + `, "capabilities": ["read_headers"]`
	)
	type needs = plugins.Needs
	keys, values := wasm.Uses{Minor: 2, Keys: true}, wasm.Uses{Minor: 3, Keys: true, Values: true}
	for _, c := range []struct {
		manifest string
		uses     wasm.Uses
		minor    int
		needs    needs
		err      string
	}{
		{manifest: retention}, // a project of release 0.1.0
		{manifest: retention, uses: wasm.Uses{Sizes: true}, minor: 1},
		{manifest: compaction, uses: wasm.Uses{Sizes: true}},
		{manifest: compaction, uses: wasm.Uses{Minor: 4}, minor: 4},
		{manifest: compaction, uses: keys, minor: 2, needs: needs{DataSet: true}},
		{manifest: retention, uses: keys, minor: 3, needs: needs{DataSet: true}},
		{manifest: `["retention", "compaction"]`, uses: keys, minor: 3, needs: needs{DataSet: true}},
		{manifest: compaction, uses: values, minor: 3, needs: needs{DataSet: true, DataSetValues: true}},
		{manifest: compaction + `, "drop_superseded": true`, minor: 3},
		{manifest: compaction + `, "needs": {"newer": true}`, minor: 2, needs: needs{Newer: true}},
		{manifest: fields, minor: 4},
		{manifest: headers, needs: needs{Headers: true}},
		{manifest: headers + `, "thin": {"every": "1h"}`, minor: 4},

		// Declared values stay.
		{manifest: fields + `, "abi_minor": 3`, minor: 3},
		{manifest: retention + `, "abi_minor": 0`, uses: wasm.Uses{Sizes: true}},
		{manifest: compaction + `, "abi_minor": 4`, uses: keys, minor: 4, needs: needs{DataSet: true}},
		{manifest: compaction + `, "needs": {"dataset": false}`, uses: values, minor: 3},
		{
			manifest: compaction + `, "needs": {"dataset_values": false}`, uses: values,
			minor: 3, needs: needs{DataSet: true},
		},
		{manifest: headers + `, "needs": {"headers": false}`},
		{manifest: fields + `, "abi_minor": 3`, uses: wasm.Uses{Minor: 4}, err: `requires "abi_minor": 4; remove it`},
		{manifest: compaction + `, "abi_minor": 0`, uses: keys, err: `"abi_minor": 0 is too low`},

		// Capabilities and choices are the author's.
		{manifest: compaction + `, "fields": ["id"]`, err: `write "capabilities": ["read_values"]`},
		{manifest: compaction + `, "capabilities": ["read_values", "replace"]`, err: "requires needs.value_prefix"},
		{manifest: compaction + `, "capabilities": ["replace"]`, err: `fields or the capability "read_headers"`},
		{manifest: compaction + `, "need": {}`, err: "unknown field"},
	} {
		var m plugins.Manifest
		d, err := parseDraft([]byte(`{"name": "a", "version": "1", "kinds": ` + c.manifest + `}`))
		if err == nil {
			m, err = d.complete(c.uses)
		}
		switch {
		case c.err != "" && !strings.Contains(fmt.Sprint(err), c.err):
			t.Errorf("%s: got %v, want %s", c.manifest, err, c.err)
		case c.err == "" && (err != nil || m.ABIMinor != c.minor || m.Needs != c.needs):
			t.Errorf("%s with %+v: got abi_minor %d, %+v, %v", c.manifest, c.uses, m.ABIMinor, m.Needs, err)
		}
	}
}

func TestNewProjectGetsTheDataSetThatItsCodeReads(t *testing.T) {
	p := create(t, "c", "keep", "")
	const start = "int oldest = 1;"
	source := strings.Replace(sdk.Language{Name: "c"}.Project("keep")["policy.c"], start,
		"tlp_bytes value; int oldest = tlp_lookup(tlp_topic(p), &value);", 1)
	writeFiles(t, p.Dir, map[string]string{"policy.c": source})
	found, err := wasm.Inspect(build(t, p))
	if m := found.Manifest; err != nil || m.ABIMinor != 3 || !m.Needs.DataSet || !m.Needs.DataSetValues {
		t.Errorf("%+v, %v", m, err)
	}
}
