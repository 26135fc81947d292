package broker

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
)

// The types of topic settings.
type (
	// TopicSetting describes a topic setting: its Kafka name, type, default and valid values.
	TopicSetting = topicconfig.TopicSetting
	// ConfigOp is one change of a setting.
	ConfigOp = topicconfig.ConfigOp
	// ConfigEntry is a setting as DescribeConfigs shows it.
	ConfigEntry = topicconfig.ConfigEntry
	// ConfigSynonym is another place where a setting's value could come from.
	ConfigSynonym = topicconfig.ConfigSynonym
)

// Types of settings, ConfigType on the wire (KIP-569).
const (
	TypeBoolean = topicconfig.TypeBoolean
	TypeString  = topicconfig.TypeString
	TypeInt     = topicconfig.TypeInt
	TypeLong    = topicconfig.TypeLong
	TypeDouble  = topicconfig.TypeDouble
	TypeList    = topicconfig.TypeList
)

// Sources of settings, ConfigSource on the wire (KIP-226).
const (
	SourceTopic   = topicconfig.SourceTopic
	SourceStatic  = topicconfig.SourceStatic
	SourceDefault = topicconfig.SourceDefault
)

// The operations of ConfigOp.
const (
	OpSet      = topicconfig.OpSet
	OpDelete   = topicconfig.OpDelete
	OpAppend   = topicconfig.OpAppend
	OpSubtract = topicconfig.OpSubtract
)

// NoEffectNote ends the Doc of every TopicSetting whose Stored field is set.
const NoEffectNote = topicconfig.NoEffectNote

// TopicSettings lists all topic settings by name. bucket indicates whether the node has a bucket.
func TopicSettings(bucket bool) []TopicSetting { return topicconfig.TopicSettings(bucket) }

// CheckTopicDefaults validates a node's default topic settings.
func CheckTopicDefaults(bucket bool, defaults map[string]string) error {
	_, err := topicconfig.New(bucket, defaults)
	return err
}

// SetOf returns the settings that were set explicitly on a topic.
func SetOf(t control.Topic) map[string]string { return topicconfig.SetOf(t) }

// Closest returns the known word with the smallest edit distance from word. It returns "" if more
// than a third of word would have to change.
func Closest(word string, known []string) string { return topicconfig.Closest(word, known) }
