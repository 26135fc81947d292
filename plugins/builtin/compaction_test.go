package builtin

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

func sampleBatch(flags plugins.BatchFlags) *plugins.Batch {
	const now, day = 1_800_000_000_000, 86_400_000
	b := &plugins.Batch{Topic: "t", Now: now, Flags: flags, CleanBefore: 100, Records: []plugins.Record{
		{Key: []byte("c/1/a"), Value: []byte("old"), Superseded: true},
		{Key: []byte("c/1/a"), Value: []byte("new")},
		{Key: []byte("c/1"), Value: []byte{}},
		{Key: []byte("c/1/b"), Timestamp: now - day},
		{Key: []byte("c/10/"), Timestamp: now - day + 1},
		{Key: []byte("no timestamp"), Timestamp: -1},
		{Key: []byte("future"), Timestamp: now + 1},
		{Value: []byte("no key")},
		{Key: []byte("\"\\,]\n\x00\u2028é!"), Value: []byte("escapes")},
	}}
	for i := range b.Records {
		b.Records[i].Offset = tiers.Offset(i)
	}
	return b
}

func TestCompactionPolicies(t *testing.T) {
	for _, c := range []struct {
		name, settings string
		want           []int
	}{
		{"keep-latest", ``, []int{0}},
		{"tombstone-age", ``, []int{0, 3}},
		{"tombstone-age", `{"age_ms":0}`, []int{0, 3, 4}},
		{"key-prefix", ``, []int{0}},
		{"key-prefix", `{"prefixes":["c/1/"]}`, []int{0, 1, 3}},
		{"key-prefix", `{"prefixes":["\"\\,]\n\u0000\u2028é","future"]}`, []int{0, 6, 8}},
	} {
		p, err := NewCompaction(c.name, []byte(c.settings))
		if err != nil {
			t.Fatal(err)
		}
		verdicts, _ := p.Compact(sampleBatch(0))
		for i, v := range verdicts {
			if v.Drop != slices.Contains(c.want, i) {
				t.Errorf("%s %s: record %d has drop=%t", c.name, c.settings, i, v.Drop)
			}
		}
	}
}

func TestKeyPrefixWithThousandsOfPrefixes(t *testing.T) {
	const customers = 4096
	var prefixes []string
	b := &plugins.Batch{Now: 1, CleanBefore: customers}
	for i := range customers {
		key := fmt.Sprintf("customer/%d/", i*1237%customers)
		b.Records = append(b.Records, plugins.Record{Offset: tiers.Offset(i), Key: []byte(key + "email")})
		if i%8 != 0 {
			prefixes = append(prefixes, key)
		}
	}
	settings, _ := json.Marshal(map[string][]string{"prefixes": prefixes})
	verdicts, err := beginRun(t, openHost(t), "key-prefix", string(settings)).Compact(b)
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range verdicts {
		if v.Drop != (i%8 != 0) {
			t.Fatalf("%s: drop=%t", b.Records[i].Key, v.Drop)
		}
	}
}

// FuzzCompactionModules checks that each module accepts the same settings and returns the same
// verdicts as its Go implementation. It also exercises the settings parser of the C SDK.
func FuzzCompactionModules(f *testing.F) {
	for _, settings := range []string{
		``, `{"age_ms":0}`, `{"age_ms":-1}`, `{"age_ms":"1d"}`, `{"age_ms":[1]}`, `{"prefixes":[]}`, `{"prefixes":[""]}`,
		`{"prefixes":null}`, `{"prefixes":"c"}`, `{"prefixes":["c",1]}`, `{"prefixes":[["c"]]}`, `{"prefixes":["c/1/"]}`,
		`{"prefixes":["c/1/a","f","c","c"]}`, `{"prefixes":["c"],"z":{}}`, `{"prefixes":["\"\\,]\n\u0000\u2028é","future"]}`,
	} {
		f.Add([]byte(settings))
	}
	h := openHost(f)
	f.Fuzz(func(t *testing.T, raw []byte) {
		settings, err := plugins.Canonical(raw, 4096)
		if err != nil {
			return
		}
		for _, name := range CompactionNames() {
			native, want := NewCompaction(name, settings)
			if want != nil {
				if _, err := load(t, h, name, string(settings)); plugins.ClassOf(err) != plugins.Config {
					t.Errorf("%s %s: got %v, want %v", name, settings, err, want)
				}
				continue
			}
			module := beginRun(t, h, name, string(settings))
			if !reflect.DeepEqual(module.Manifest(), native.Manifest) {
				t.Errorf("manifest is %+v, want %+v", module.Manifest(), native.Manifest)
			}
			for _, b := range []*plugins.Batch{sampleBatch(0), sampleBatch(plugins.BatchExplain)} {
				got, err := module.Compact(b)
				if want, _ := native.Compact(b); err != nil || !slices.Equal(got, want) {
					t.Errorf("%s %s: got %v, %v, want %v", name, settings, got, err, want)
				}
			}
		}
	})
}
