package topicconfig

// Comparisons of how much two configurations delete.

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers/partition"
)

// decidesDeletion reports whether a setting has a part in which records are deleted.
func decidesDeletion(name string) bool {
	return guardsRecords(name) || slices.Contains([]string{
		CleanupPolicy, "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
		"remote.log.delete.on.disable",
	}, name)
}

// DeletingDefaults returns the defaults that decide what is deleted, including the built-in ones.
func (s *Table) DeletingDefaults() map[string]string {
	out := map[string]string{}
	for name, t := range s.byName {
		if decidesDeletion(name) {
			out[name], _ = s.value(t, nil)
		}
	}
	return out
}

// DoubtDefaults returns why the defaults that a topic inherits may delete more than the recorded ones,
// or "". If none are recorded, a default that the node does not configure is a guess.
func (s *Table) DoubtDefaults(recorded, set map[string]string) string {
	if len(recorded) == 0 {
		names := s.deletingMoreThan(s.safestDefaults(), set)
		if len(names) == 0 {
			return ""
		}
		return "the bucket does not record the previous node's defaults, and this node does not configure " +
			strings.Join(names, ", ")
	}
	names := s.deletingMoreThan(recorded, set)
	if len(names) == 0 {
		return ""
	}
	for i, name := range names {
		if !strings.HasSuffix(name, ".config") { // a policy's settings can hold secrets
			now, _ := s.value(s.byName[name], nil)
			names[i] = fmt.Sprintf("%s (%q instead of %q)", name, now, recorded[name])
		}
	}
	return "the defaults after the rebuild delete more than those before it: " + strings.Join(names, ", ")
}

// safestDefaults returns, for the defaults that the node does not configure, a value that could have kept more.
// The legal hold stands for all protections.
func (s *Table) safestDefaults() map[string]string {
	safest := map[string]string{
		"retention.ms": "-1", CleanupPolicy: "", LegalHold: "true", "delete.retention.ms": forever,
		"min.compaction.lag.ms": forever, "strandline.compaction.survivor": "timestamp",
	}
	for name := range s.Static {
		delete(safest, name)
	}
	return safest
}

// deletingMoreThan returns the inherited settings whose value in old would make a topic keep more.
func (s *Table) deletingMoreThan(old, set map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(old)) {
		t := s.byName[name]
		if t == nil || ignoresNodeDefault(name, set) {
			continue
		}
		if value, source := s.value(t, set); source == SourceTopic || value == old[name] {
			continue
		}
		reverted := map[string]string{name: old[name]}
		maps.Copy(reverted, set)
		before, after := s.Config(reverted), s.Config(set)
		if after.Retention.LegalHold { // it will be lifted long after anyone thinks of the rebuild
			before.Retention.LegalHold, after.Retention.LegalHold = false, false
		}
		if DeletesMore(before, after) || CompactsMore(before, after) || protectsLess(before, after) {
			names = append(names, name)
		}
	}
	return names
}

// protectsLess reports whether after changes a hold, a group or a policy that could keep records under before.
func protectsLess(before, after partition.Config) bool {
	a, b := after.Retention, before.Retention
	byPolicy := a.Policy != partition.Policy{}
	expires := byPolicy || a.Total.Age >= 0 || a.Total.Bytes >= 0
	groupsDiffer := b.Groups != "" && a.Groups != b.Groups
	return expires && (b.LegalHold || a.Policy != b.Policy || groupsDiffer) ||
		byPolicy && a.Envelope != b.Envelope || groupsDiffer && after.Compaction.Policy != partition.Policy{}
}

// Suspend returns c without the deletions that a node starts by itself. Eviction continues.
func Suspend(c partition.Config) partition.Config {
	r := &c.Retention
	r.Suspended = true
	r.Total.Bytes, r.Total.Age, r.ForgetRemote = -1, -1, false
	return c
}

// DeletesMore reports whether a partition could lose more under after than under
// before, whatever it holds.
func DeletesMore(before, after partition.Config) bool {
	a, b := after.Retention, before.Retention
	lower := func(n, old int64) bool { return n >= 0 && (old < 0 || n < old) }
	return a.ForgetRemote && !b.ForgetRemote || lower(a.Total.Bytes, b.Total.Bytes) || lower(int64(a.Total.Age), int64(b.Total.Age))
}

// losesGroup compares two lists of protected groups.
func losesGroup(before, after string) bool {
	lost := func(group string) bool { return group != "" && !slices.Contains(strings.Split(after, ","), group) }
	return slices.ContainsFunc(strings.Split(before, ","), lost)
}

// CompactsMore reports whether compaction under after could remove a record that it keeps under before.
func CompactsMore(before, after partition.Config) bool {
	a, b := after.Compaction, before.Compaction
	switch {
	case !a.On || after.Retention.LegalHold:
		return false
	case !b.On || a.Uncompacted != b.Uncompacted || before.Retention.LegalHold:
		return true
	case a.Policy != partition.Policy{} && losesGroup(before.Retention.Groups, after.Retention.Groups):
		return true
	}
	return a.Policy != b.Policy || a.ByTimestamp != b.ByTimestamp || a.ByHeader != b.ByHeader ||
		a.DeleteRetention < b.DeleteRetention || a.MinLag < b.MinLag ||
		a.Policy != partition.Policy{} && a.MaxDropPercent > b.MaxDropPercent || a.SpareAged && !b.SpareAged
}
