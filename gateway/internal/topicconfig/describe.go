package topicconfig

import (
	"slices"
	"strings"
)

// ConfigEntry is a setting as DescribeConfigs shows it.
type ConfigEntry struct {
	Name      string
	Value     string
	Source    int8 // ConfigSource on the wire: 1 topic, 4 static broker, 5 default
	ReadOnly  bool
	Sensitive bool
	Type      int8 // ConfigType on the wire: 1 boolean, 2 string, 3 int, 5 long, 6 double, 7 list
	Doc       string
	Synonyms  []ConfigSynonym
}

// ConfigSynonym is another place where a setting's value could come from.
type ConfigSynonym struct {
	Name, Value string
	Source      int8
}

// Describe lists every setting with its sources, the effective one first.
func (s *Table) Describe(set map[string]string) []ConfigEntry {
	out := make([]ConfigEntry, len(s.list))
	for i := range s.list {
		t := &s.list[i]
		e := ConfigEntry{Name: t.Name, Type: t.Type, Doc: t.Doc, Synonyms: s.synonyms(t)}
		e.Value, e.Source = s.value(t, set)
		if e.Source == SourceTopic {
			e.Synonyms = slices.Insert(e.Synonyms, 0, ConfigSynonym{t.Name, e.Value, SourceTopic})
		}
		out[i] = e
	}
	return out
}

// synonyms returns the node's and the built-in default of a setting.
func (s *Table) synonyms(t *TopicSetting) []ConfigSynonym {
	name := t.Broker
	if name == "" {
		name = t.Name
	}
	out := make([]ConfigSynonym, 0, 3)
	if v, ok := s.Static[t.Name]; ok {
		out = append(out, ConfigSynonym{name, v, SourceStatic})
	}
	return append(out, ConfigSynonym{name, t.Default, SourceDefault})
}

// DescribeNode adds the defaults of the topic settings to a node's own settings, and sorts them.
func (s *Table) DescribeNode(own []ConfigEntry) []ConfigEntry {
	out := slices.Clone(own)
	for i := range s.list {
		t := &s.list[i]
		if t.Broker == "" {
			continue
		}
		e := ConfigEntry{Name: t.Broker, Type: t.Type, Doc: t.Doc, ReadOnly: true, Synonyms: s.synonyms(t)}
		e.Value, e.Source = s.value(t, nil)
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b ConfigEntry) int { return strings.Compare(a.Name, b.Name) })
	return out
}
