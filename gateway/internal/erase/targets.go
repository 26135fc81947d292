package erase

// The topics of a request, and what it compares in each.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Limits of one request.
const (
	maxTopics   = 1000
	maxCompared = 16  // fields and headers of a topic
	maxName     = 256 // bytes of a path or a header name
)

// choice is a topic of a request.
type choice struct {
	by    client.EraseBy
	named bool // not only by a prefix
}

func invalid(format string, args ...any) error {
	return tiers.E(tiers.InvalidRequest, "erase records", "", format, args...)
}

// choose applies targets to the names of all topics. Every target must select one.
func choose(targets []client.EraseTarget, topics []string) (map[string]choice, error) {
	if len(targets) == 0 {
		return nil, invalid("name at least one topic")
	}
	precedence := func(t client.EraseTarget) int {
		if t.Prefix {
			return len(t.Topic)
		}
		return control.MaxTopicName + 1
	}
	chosen, chosenBy := map[string]choice{}, map[string]int{}
	for _, t := range targets {
		selected := selectTopics(t, topics)
		if err := checkTarget(t, len(selected)); err != nil {
			return nil, err
		}
		for _, name := range selected {
			if precedence(t) > chosenBy[name] {
				chosen[name], chosenBy[name] = choice{}, precedence(t)
			}
			if precedence(t) == chosenBy[name] {
				chosen[name] = choice{with(chosen[name].by, t), !t.Prefix}
			}
			if by := chosen[name].by; len(by.Fields)+len(by.Headers)+len(by.KeyReadings) > maxCompared {
				return nil, invalid("a request can compare at most %d fields, headers and key formats of a topic", maxCompared)
			}
		}
	}
	if len(chosen) > maxTopics {
		return nil, invalid("the request covers %d topics, and at most %d are allowed", len(chosen), maxTopics)
	}
	return chosen, nil
}

func selectTopics(t client.EraseTarget, topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return name != t.Topic && (!t.Prefix || !strings.HasPrefix(name, t.Topic))
	})
}

func checkTarget(t client.EraseTarget, selected int) error {
	switch {
	case t.Prefix && strings.HasPrefix(t.Topic, "_"):
		return invalid("a prefix cannot begin with an underscore, because topics such as _schemas hold the state " +
			"of other systems; name such topics one by one")
	case selected == 0 && t.Prefix:
		return tiers.E(tiers.UnknownTopicOrPartition, "find topics", t.Topic+"*", "no topic begins with this prefix")
	case selected == 0:
		return tiers.E(tiers.UnknownTopicOrPartition, "find topic", t.Topic, "there is no such topic")
	case len(t.Field)+len(t.Header)+len(t.Key) > maxName:
		return invalid("a path or a header name can have at most %d bytes", maxName)
	case t.Field != "":
		_, err := parsePaths([]string{t.Field})
		return err
	}
	return nil
}

func with(by client.EraseBy, t client.EraseTarget) client.EraseBy {
	if t.IgnoreCase {
		t.IgnoreCase = false
		by.IgnoreCase = appendNew(by.IgnoreCase, "", placesOf(with(client.EraseBy{}, t)))
	}
	switch {
	case t.Key != "":
		by.KeyReadings = appendNew(by.KeyReadings, "", []string{t.Key})
	case t.Field == "" && t.Header == "":
		by.Key = true
	case t.Field != "" && !slices.Contains(by.Fields, t.Field):
		by.Fields = append(by.Fields, t.Field)
	case t.Header != "" && !slices.Contains(by.Headers, t.Header):
		by.Headers = append(by.Headers, t.Header)
	}
	return by
}

// pin completes a choice with the settings of its topic, and checks that a request can start there.
func (s *Service) pin(t control.Topic, c choice, list List) (*client.EraseBy, error) {
	by := s.withSettings(c.by, t)
	if list.PrefixLength > 0 && !slices.Equal(placesOf(by), []string{wholeKey}) {
		return nil, invalid("a key prefix is compared only with keys; use a list for a field, a header or a key format")
	}
	if _, err := s.judges(t.ID, by, list.Keys); err != nil {
		return nil, fmt.Errorf("%s %s: %w", op, t.Name, err)
	}
	return &by, s.check(t)
}

func (s *Service) withSettings(by client.EraseBy, t control.Topic) client.EraseBy {
	if len(by.Fields)+len(by.Headers) > 0 {
		by.Compacted = strings.Contains(s.setting(t, "cleanup.policy"), "compact")
	}
	if len(by.Fields) > 0 {
		by.Format = s.setting(t, "strandline.value.format")
	}
	return by
}
