package broker

import (
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
)

// CheckTopicName returns InvalidTopic with the reason if name is not legal in
// Kafka: 1 to 249 ASCII letters, digits, '.', '_' and '-', and neither "." nor
// "..".
func CheckTopicName(name string) error { return topicconfig.CheckName(name) }
