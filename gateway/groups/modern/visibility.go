package modern

import (
	"maps"
	"slices"
)

// hide records which of the topics that match a member's pattern it is not authorized to describe.
// The result is not stored durably: a member receives partitions only in response to a heartbeat,
// and every heartbeat recomputes it.
func (g *Group) hide(m *member, visible func(topic string) bool) {
	if visible == nil {
		return
	}
	hidden := map[string]bool{}
	for _, i := range m.pattern.among(g.topics) {
		if name := g.topics[i].Name; !visible(name) {
			hidden[name] = true
		}
	}
	g.stale = g.stale || !maps.Equal(hidden, m.hidden)
	m.hidden = hidden
}

// matched returns the sorted indexes of the visible topics that match a member's pattern.
func (g *Group) matched(m *member) []int {
	all := m.pattern.among(g.topics)
	if len(m.hidden) == 0 {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(i int) bool { return m.hidden[g.topics[i].Name] })
}
