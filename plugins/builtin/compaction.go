package builtin

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// CompactionPolicy is a configured built-in compaction policy.
type CompactionPolicy struct {
	Manifest   plugins.Manifest
	dropLatest recordRule // nil keeps the latest record of every key
}

var _ plugins.Compactor = CompactionPolicy{}

type recordRule func(b *plugins.Batch, r *plugins.Record) bool

// Indexes into the reasons of a compaction policy.
const (
	reasonSuperseded uint16 = iota + 1
	reasonRule
)

// CompactionNames returns the names of the compaction policies.
func CompactionNames() []string { return []string{"keep-latest", "tombstone-age", "key-prefix"} }

// NewCompaction returns the named compaction policy. Settings are a JSON object; unknown
// settings are an error.
func NewCompaction(name string, settings []byte) (CompactionPolicy, error) {
	m := plugins.Manifest{
		Name: name, Version: "1.0.0", Kinds: []plugins.Kind{plugins.Compaction},
		Reasons: []string{"latest record of its key", "superseded by another record"},
	}
	var dropLatest recordRule
	var err error
	switch name {
	case "keep-latest":
		err = readIntegers(settings, nil)
	case "tombstone-age":
		m.Reasons = append(m.Reasons, "tombstone is older than age_ms")
		m.Config = schema(`{"age_ms":{"type":"integer","default":86400000}}`)
		dropLatest, err = tombstoneAge(settings)
	case "key-prefix":
		m.Reasons = append(m.Reasons, "key has an erased prefix")
		m.Config = schema(`{"prefixes":{"type":"array","items":{"type":"string"},"default":[]}}`)
		dropLatest, err = keyPrefix(settings)
	default:
		err = unknown(name, CompactionNames())
	}
	if err != nil {
		return CompactionPolicy{}, plugins.Fail(plugins.Config, "%w", err)
	}
	if dropLatest != nil {
		m.Capabilities = []plugins.Capability{plugins.MayDropLatest}
	}
	return CompactionPolicy{m, dropLatest}, nil
}

// Compact implements plugins.Compactor. It never fails.
func (p CompactionPolicy) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	out := make([]plugins.Verdict, len(b.Records))
	for i := range b.Records {
		switch r := &b.Records[i]; {
		case r.Superseded:
			out[i] = plugins.Verdict{Drop: true, Reason: reasonSuperseded}
		case p.dropLatest != nil && p.dropLatest(b, r):
			out[i] = plugins.Verdict{Drop: true, Reason: reasonRule}
		}
		if b.Flags&plugins.BatchExplain == 0 {
			out[i].Reason = 0
		}
	}
	return out, nil
}

func tombstoneAge(settings []byte) (recordRule, error) {
	age := (24 * time.Hour).Milliseconds()
	if err := readIntegers(settings, map[string]*int64{"age_ms": &age}); err != nil {
		return nil, err
	}
	if age < 0 {
		return nil, errors.New("age_ms must not be negative")
	}
	return func(b *plugins.Batch, r *plugins.Record) bool {
		return r.Value == nil && r.Timestamp >= 0 && r.Timestamp <= b.Now-age
	}, nil
}

func keyPrefix(settings []byte) (recordRule, error) {
	var prefixes []string
	err := readSettings(settings, map[string]*[]string{"prefixes": &prefixes}, func(value []byte, to *[]string) error {
		if json.Unmarshal(value, to) != nil || *to == nil {
			return errors.New("the value must be a list of strings")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if slices.Contains(prefixes, "") {
		return nil, errors.New("prefixes: an empty prefix would erase every key")
	}
	return func(_ *plugins.Batch, r *plugins.Record) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return bytes.HasPrefix(r.Key, []byte(prefix)) })
	}, nil
}
