package builtin

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// Policy is a built-in policy with its settings.
type Policy struct {
	Manifest plugins.Manifest
	decide   func(p *plugins.Pass) []plugins.Decision
}

var _ plugins.Retainer = Policy{}

// Retain implements plugins.Retainer. It never fails.
func (b Policy) Retain(p *plugins.Pass) ([]plugins.Decision, error) { return b.decide(p), nil }

// The reasons of all built-in retention policies.
const (
	_ uint16 = iota // nothing to do
	tooOld
	tooMuch
	notCopied
	overLocalLimit
	notNeeded
	unread
)

func reasons() []string {
	return []string{
		"nothing to do", "older than the retention time", "exceeds the retention size", "not in the bucket yet", "exceeds the local size limit",
		"no longer needed on disk", "not yet read by a protected group",
	}
}

// Names returns the names of the retention policies. See also CompactionNames.
func Names() []string { return []string{"time-size", "local-first", "keep-while-unread", "tiered-age"} }

// New returns the named retention policy. Settings are a JSON object of integers; unknown settings
// are an error.
func New(name string, settings []byte) (Policy, error) {
	p := Policy{Manifest: plugins.Manifest{
		Name: name, Version: "1.0.0", Kinds: []plugins.Kind{plugins.Retention}, Reasons: reasons(), Capabilities: []plugins.Capability{plugins.MayExpire},
	}}
	var err error
	switch name {
	case "time-size":
		p.decide, err = read(settings, timeSize{}, nil)
	case "local-first":
		l := &localFirst{bytes: 10 << 30}
		p.Manifest.Config = schema(`{"bytes":{"type":"integer","default":10737418240}}`)
		p.decide, err = read(settings, l, map[string]*int64{"bytes": &l.bytes})
	case "keep-while-unread":
		p.decide, err = read(settings, keepWhileUnread{}, nil)
	case "tiered-age":
		day := (24 * time.Hour).Milliseconds()
		a := &tieredAge{drop: day, expire: 30 * day}
		p.Manifest.Config = schema(`{"offload_ms":{"type":"integer","default":0},"drop_local_ms":{"type":"integer","default":86400000},"expire_ms":{"type":"integer","default":2592000000}}`)
		p.decide, err = read(settings, a, map[string]*int64{"offload_ms": &a.offload, "drop_local_ms": &a.drop, "expire_ms": &a.expire})
	default:
		err = unknown(name, Names())
	}
	if err != nil {
		return Policy{}, plugins.Fail(plugins.Config, "%w", err)
	}
	return p, nil
}

func unknown(name string, known []string) error {
	return fmt.Errorf("there is no built-in policy %q: choose one of %q", name, known)
}

func schema(properties string) json.RawMessage {
	return json.RawMessage(`{"type":"object","properties":` + properties + `}`)
}

// rule is the configured logic of a policy.
type rule interface {
	valid() error
	decide(p *plugins.Pass) []plugins.Decision
}

// longest is the maximum length of a number that the SDKs parse.
const longest = 18

// read parses integer settings into their destinations.
func read(settings []byte, r rule, known map[string]*int64) (func(*plugins.Pass) []plugins.Decision, error) {
	if err := readIntegers(settings, known); err != nil {
		return nil, err
	}
	return r.decide, r.valid()
}

func readIntegers(settings []byte, known map[string]*int64) error {
	return readSettings(settings, known, func(value []byte, to *int64) (err error) {
		if *to, err = strconv.ParseInt(string(value), 10, 64); err != nil || len(value) > longest {
			return fmt.Errorf("the value must be an integer of at most %d characters", longest)
		}
		return nil
	})
}

// readSettings parses each setting into its destination and rejects unknown names.
func readSettings[T any](settings []byte, known map[string]*T, parse func([]byte, *T) error) error {
	given := map[string]json.RawMessage{}
	if len(settings) > 0 {
		if err := json.Unmarshal(settings, &given); err != nil {
			return err
		}
	}
	for name, value := range given {
		to, ok := known[name]
		if !ok {
			return fmt.Errorf("the policy has no setting %q", name)
		}
		if err := parse(value, to); err != nil {
			return fmt.Errorf("policy setting %s has the invalid value %s: %w", name, value, err)
		}
	}
	return nil
}
