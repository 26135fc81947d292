package broker

import (
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
)

const ackMode = "strandline.ack"

// guardsRecords reports whether a setting is one of Strandline's own that decide which records are
// deleted. It matches by prefix, so that a new policy setting is covered without being listed.
func guardsRecords(name string) bool {
	return name == legalHold ||
		strings.HasPrefix(name, "strandline.retention.") || strings.HasPrefix(name, "strandline.compaction.")
}

// protects reports whether removing an override could lose records.
func (s *topicSettings) protects(name, value string) bool {
	if name != ackMode {
		return guardsRecords(name)
	}
	bySafety := []string{"os", "interval", "fsync"}
	fallback, _ := s.value(s.byName[ackMode], nil)
	return slices.Index(bySafety, value) > slices.Index(bySafety, fallback)
}

// startReplacement returns the overrides that a request to replace all settings starts from, and
// the operations to apply to them. Tools that know only Kafka's settings send such requests, so a
// protection stays unless the request names it. Deleting any other setting is the same as omitting it.
func (s *topicSettings) startReplacement(set map[string]string, ops []ConfigOp) (map[string]string, []ConfigOp) {
	kept := map[string]string{}
	for name, value := range set {
		if s.protects(name, value) {
			kept[name] = value
		}
	}
	return kept, slices.DeleteFunc(slices.Clone(ops), func(o ConfigOp) bool {
		_, isKept := kept[o.Name]
		return o.Op == OpDelete && !isKept
	})
}

// unnamedResets returns the sorted overrides of a topic that next lacks and ops do not name.
func unnamedResets(t control.Topic, ops []ConfigOp, next map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(SetOf(t))), func(name string) bool {
		_, stays := next[name]
		return stays || slices.ContainsFunc(ops, func(o ConfigOp) bool { return o.Name == name })
	})
}
