package importer

// The decisions about a topic's settings. Nothing here does I/O.

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
)

// settings are a topic's overrides. Those of an import always include the three above.
type settings map[string]string

func (s settings) String() string {
	var pairs []string
	for _, name := range keysOf(s) {
		pairs = append(pairs, name+"="+s[name])
	}
	return strings.Join(pairs, " ")
}

func (s settings) compacts() bool { return strings.Contains(s[cleanupPolicy], "compact") }

func (s settings) deletes() bool { return strings.Contains(s[cleanupPolicy], "delete") }

// limit returns the effective retention.ms or retention.bytes, or -1.
func (s settings) limit(name string) int64 {
	if n, err := strconv.ParseInt(s[name], 10, 64); err == nil && n >= 0 && s.deletes() {
		return n
	}
	return -1
}

func stricter(limit, than int64) bool { return limit >= 0 && (than < 0 || limit < than) }

// show returns a setting's value, shortened so that all of them fit in a bookmark.
func (s settings) show(name string) string {
	value, ok := s[name]
	switch {
	case !ok:
		return "the default"
	case value == "":
		return `""`
	case len(value) > 32:
		sum := sha256.Sum256([]byte(value))
		return fmt.Sprintf("%.16s...%x", value, sum[:4])
	}
	return value
}

// origins records where a topic's settings came from. A setting that differs from Adopted was
// changed on the node.
type origins struct {
	Adopted map[string]string `json:"adopted"`           // the values that the import gave, as shown
	Set     []string          `json:"set,omitempty"`     // given with --set
	Unknown []string          `json:"unknown,omitempty"` // changed on one side, before there was a bookmark
}

// merged is the result of comparing a topic's settings with the source's.
type merged struct {
	here, wanted settings
	blind        bool // the source's settings are unknown
	origins      origins
	changes      map[string]*string // nil resets a setting
}

// merge adopts the source's settings, except those that were set or changed here. stored may be nil.
func merge(here settings, stored *origins, set map[string]string, t *topic) merged {
	m := merged{here: here, wanted: t.wanted, blind: t.configs == nil, changes: map[string]*string{}}
	if stored != nil {
		m.origins = origins{maps.Clone(stored.Adopted), slices.Clone(stored.Set), slices.Clone(stored.Unknown)}
	}
	if m.origins.Adopted == nil {
		m.origins.Adopted = map[string]string{}
	}
	if m.blind { // a retention that came from the source may have been raised since
		m.wanted = maps.Clone(here)
		for _, name := range []string{retentionMs, retentionBytes} {
			if stored != nil && !m.local(name) && here.deletes() {
				m.wanted[name] = "-1"
			}
		}
	}
	for _, name := range keysOf(here, m.wanted) {
		switch {
		case here.show(name) != m.wanted.show(name) && stored == nil:
			m.origins.Unknown = append(m.origins.Unknown, name)
		case here.show(name) == m.wanted.show(name) && !m.blind:
			m.origins.record(name, here)
		}
	}
	m.origins.pin(set)
	for _, name := range keysOf(here, m.wanted) {
		if value, ok := m.wanted[name]; !m.local(name) && ok {
			m.change(name, &value)
		} else if !m.local(name) {
			m.change(name, nil)
		}
	}
	for name, value := range set {
		m.change(name, &value)
	}
	return m
}

// record notes that the import gave a setting the value that it has in s.
func (o *origins) record(name string, s settings) {
	o.Unknown = slices.DeleteFunc(o.Unknown, func(n string) bool { return n == name })
	if _, ok := s[name]; ok {
		o.Adopted[name] = s.show(name)
	} else {
		delete(o.Adopted, name)
	}
}

func (o *origins) pin(set map[string]string) {
	o.Set = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(o.Set, maps.Keys(set)))))
}

// keysOf returns the sorted names that occur in any of the settings.
func keysOf(all ...settings) (names []string) {
	for _, s := range all {
		names = slices.AppendSeq(names, maps.Keys(s))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// local reports whether a setting wins over the source's. If its origin is unknown, the value that
// lets fewer records expire wins.
func (m merged) local(name string) bool {
	switch {
	case slices.Contains(m.origins.Set, name):
		return true
	case !slices.Contains(m.origins.Unknown, name):
		return m.here.show(name) != settings(m.origins.Adopted).show(name)
	case name == cleanupPolicy:
		return m.wanted.deletes() || !m.here.deletes()
	case name == retentionMs || name == retentionBytes:
		return !stricter(m.here.limit(name), m.wanted.limit(name))
	}
	return true
}

func (m merged) change(name string, to *string) {
	if now, ok := m.here[name]; ok == (to != nil) && (to == nil || *to == now) {
		delete(m.changes, name)
	} else {
		m.changes[name] = to
	}
}

// result returns the settings after the changes.
func (m merged) result() settings {
	out := maps.Clone(m.here)
	for name, value := range m.changes {
		delete(out, name)
		if value != nil {
			out[name] = *value
		}
	}
	return out
}

// mayRemoveMore reports whether an adopted setting tightens retention or starts compaction.
func (m merged) mayRemoveMore() bool {
	next, adopted := m.result(), !m.local(cleanupPolicy)
	return adopted && next.compacts() && !m.here.compacts() ||
		slices.ContainsFunc([]string{retentionMs, retentionBytes}, func(name string) bool {
			return !m.local(name) && stricter(next.limit(name), m.here.limit(name))
		})
}

// keepLimit keeps retention.ms or retention.bytes from becoming stricter than it is here.
func (m merged) keepLimit(name string) {
	if m.local(name) {
		m.drop(cleanupPolicy)
	} else {
		m.change(name, new(strconv.FormatInt(m.here.limit(name), 10)))
	}
}

// keepCompaction keeps compaction as it is here. If the policy stays delete where the source's no
// longer is, nothing may expire either.
func (m merged) keepCompaction() {
	m.drop("delete.retention.ms")
	m.drop("min.compaction.lag.ms")
	if m.here.compacts() {
		return
	}
	m.drop(cleanupPolicy)
	for _, name := range []string{retentionMs, retentionBytes} {
		if !m.wanted.deletes() && !m.local(name) {
			m.change(name, new("-1"))
		}
	}
}

// drop cancels the adoption of a setting.
func (m merged) drop(name string) {
	if !m.local(name) {
		delete(m.changes, name)
	}
}

// applied returns the origins after the changes.
func (m merged) applied() *origins {
	result := m.result()
	for name := range m.changes {
		m.origins.record(name, result)
	}
	return &m.origins
}

// describe lists the changes, and the settings that stay different from the source's.
func (m merged) describe() (out []string) {
	result := m.result()
	for _, name := range keysOf(m.here, m.wanted, result) {
		was, now, source := m.here.show(name), result.show(name), m.wanted.show(name)
		text := fmt.Sprintf("%s stays %s", name, now)
		if was != now {
			text = fmt.Sprintf("%s changes from %s to %s", name, was, now)
		}
		switch {
		case was == now && now == source:
			continue
		case slices.Contains(m.origins.Set, name):
			text += ", as given with --set"
		case m.blind:
			text += ", because the source's settings are unknown"
		case now != source && slices.Contains(m.origins.Unknown, name):
			text += fmt.Sprintf(", although the source has %s; it may have been set here, and --set changes it", source)
		case now != source && m.local(name):
			text += fmt.Sprintf(", as it was set here; the source has %s", source)
		case now != source:
			text += fmt.Sprintf(", to keep the records; the source has %s", source)
		}
		out = append(out, text)
	}
	return out
}
