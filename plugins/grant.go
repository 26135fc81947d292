package plugins

import (
	"fmt"
	"slices"
	"strings"
)

// Granted holds the capabilities and limits that an operator grants to policies.
type Granted struct {
	Capabilities []Capability
	Limits       Limits
}

// ParseCapabilities parses a comma-separated list of capabilities.
func ParseCapabilities(text string) ([]Capability, error) {
	var out []Capability
	for word := range strings.SplitSeq(text, ",") {
		c := Capability(strings.TrimSpace(word))
		switch {
		case c == "":
		case !slices.Contains(capabilities(), c):
			return nil, fmt.Errorf("unknown capability %q: choose from %s", c, AllCapabilities())
		default:
			out = append(out, c)
		}
	}
	return out, nil
}

func capabilities() []Capability {
	return []Capability{MayExpire, MayDropLatest, MayReadValues, MayReadHeaders, MayReplace}
}

// AllCapabilities returns every capability in the format of ParseCapabilities.
func AllCapabilities() string {
	var out []string
	for _, c := range capabilities() {
		out = append(out, string(c))
	}
	return strings.Join(out, ",")
}

// Settle checks a manifest against the grant and returns the policy's effective limits. Any request
// that is not granted is an error, so a policy never runs with less than it needs.
func (g Granted) Settle(m Manifest) (Limits, error) {
	l := g.Limits
	if err := l.Valid(); err != nil {
		return l, Fail(Grant, "invalid policy resource limits: %w", err)
	}
	var missing []string
	for _, c := range m.Capabilities {
		if !slices.Contains(g.Capabilities, c) {
			missing = append(missing, string(c))
		}
	}
	if len(missing) > 0 {
		return l, Fail(Grant, "the policy requests capabilities that this node does not grant (%s); add them to policies.capabilities", strings.Join(missing, ", "))
	}
	if n := m.Needs.MemoryPages; n > l.MemoryPages {
		return l, Fail(Grant, "the policy requests %d KiB of memory, but the limit is %d KiB; raise policies.memory_bytes", n*PageSize>>10, l.MemoryPages*PageSize>>10)
	}
	if n := m.Needs.FuelPerItem; n > l.FuelPerItem {
		return l, Fail(Grant, "the policy requests %d units of fuel (instruction budget) per segment, but the limit is %d; raise policies.fuel_per_segment", n, l.FuelPerItem)
	}
	if m.Needs.MemoryPages > 0 {
		l.MemoryPages = m.Needs.MemoryPages
	}
	if m.Needs.FuelPerItem > 0 {
		l.FuelPerItem = m.Needs.FuelPerItem
	}
	return l, nil
}
