package topicconfig

import (
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// CheckName returns InvalidTopic with the reason if name is not legal in
// Kafka: 1 to 249 ASCII letters, digits, '.', '_' and '-', and neither "." nor
// "..".
func CheckName(name string) error {
	const op = "check topic name"
	switch {
	case name == "":
		return tiers.E(tiers.InvalidTopic, op, "", "the name is empty")
	case name == "." || name == "..":
		return tiers.E(tiers.InvalidTopic, op, name, "%q is not allowed as a topic name", name)
	case len(name) > control.MaxTopicName:
		return tiers.E(tiers.InvalidTopic, op, name[:32]+"...",
			"the name has %d bytes, at most %d are allowed", len(name), control.MaxTopicName)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return !legalInTopic(r) }); i >= 0 {
		return tiers.E(tiers.InvalidTopic, op, "",
			"%q has an illegal character: use ASCII letters, digits, '.', '_' and '-' only", name)
	}
	return nil
}

func legalInTopic(r rune) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return true
	}
	return r == '.' || r == '_' || r == '-'
}
