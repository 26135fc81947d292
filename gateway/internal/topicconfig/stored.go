package topicconfig

import (
	"math"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers/partition"
)

const minInSync = "min.insync.replicas"

// NoEffectNote ends the Doc of every TopicSetting whose Stored field is set. The admin API reports
// only Doc, so its clients recognize such a setting by this text, on nodes of any version.
const NoEffectNote = "Stored without effect."

// replicasInSync returns the setting min.insync.replicas for a cluster.
func replicasInSync() TopicSetting {
	return integer(minInSync, minInSync, TypeInt, "1", 1, math.MaxInt16, "Minimum number of in-sync replicas for a write with acks=all. It is limited to the replication factor.",
		func(c *partition.Config, n int64) { c.MinInSync = int(n) })
}

// storedSettings returns Kafka settings that are accepted for compatibility. Values that would
// promise unsupported behavior are rejected.
func storedSettings() []TopicSetting {
	list := []TopicSetting{
		fixed(minInSync, minInSync, TypeInt, "1", "a single node has only one replica; set topics.accept_any_replication to accept larger values, which then act as 1",
			"Minimum number of in-sync replicas for acks=all. A cluster accepts larger values. On a single node they need topics.accept_any_replication, and act as 1."),
		boolean("preallocate", "log.preallocate", "false", "Whether a new segment file is preallocated. Strandline reserves space as the log grows.", nil),
		boolean("unclean.leader.election.enable", "unclean.leader.election.enable", "false", "Whether an out-of-sync replica is elected when no in-sync replica is online, which can lose records. It has no effect on a single node.",
			func(*partition.Config, bool) {}), // applied by the controller
		list("leader.replication.throttled.replicas", "Replicas whose reads by followers are throttled."),
		list("follower.replication.throttled.replicas", "Replicas whose fetches are throttled."),
		fixed("remote.copy.lag.ms", "log.remote.copy.lag.ms", TypeLong, "0", "closed segments are always uploaded at once; to upload less often, raise segment.bytes and strandline.upload.max.age.ms",
			"Delay before a closed segment is uploaded. Strandline always uploads at once."),
		integer("remote.copy.lag.bytes", "log.remote.copy.lag.bytes", TypeLong, "-1", -1, math.MaxInt64, "In Kafka, the backlog in bytes at which delayed segment uploads begin. Strandline always uploads at once.", nil),
		fixed("max.decompressed.message.bytes", "max.decompressed.message.bytes", TypeInt, "2147483639", "single records are not limited; max.message.bytes limits a batch, and strandline.max.decompressed.batch.bytes its decompressed size",
			"Maximum decompressed size of one record. Strandline limits only whole batches: see strandline.max.decompressed.batch.bytes."),
		fixed("errors.deadletterqueue.group.enable", "errors.deadletterqueue.group.enable", TypeBoolean, "false", "share groups are not supported",
			"Whether share groups may use the topic as a dead-letter queue. Share groups are not supported."),
	}
	list = append(list, formerSettings()...)
	for i := range list {
		if list[i].Valid == list[i].Default || list[i].apply != nil {
			continue // the setting describes the real behavior
		}
		list[i].Stored = true
		list[i].Doc += " Accepted for compatibility with Kafka. " + NoEffectNote
	}
	return list
}

// formerSettings returns the settings that Kafka 4 removed. MirrorMaker copies them from older
// clusters, and fails on unknown ones.
func formerSettings() []TopicSetting {
	format := TopicSetting{
		Name: "message.format.version", Type: TypeString, Default: "3.0-IV1", Valid: "0.11 and later versions of Kafka",
		Doc: "Record format version. Only the format of Kafka 0.11 and later is supported. Removed in Kafka 4.",
	}
	format.check = func(value string) (string, error) {
		value = strings.TrimSpace(value)
		major, rest, _ := strings.Cut(value, ".")
		minor, _, _ := strings.Cut(rest, ".")
		n, err := strconv.ParseUint(major, 10, 8)
		if err != nil || n == 0 && minor != "11" {
			return "", invalidValue("use 0.11 or later: older record formats are not supported")
		}
		return value, nil
	}
	return []TopicSetting{
		format,
		boolean("message.downconversion.enable", "", "false", "Whether records are converted for consumers older than Kafka 0.11. Such consumers cannot connect to Strandline. Removed in Kafka 4.", nil),
		fixed("message.timestamp.difference.max.ms", "", TypeLong, forever, "set message.timestamp.before.max.ms and message.timestamp.after.max.ms, which replace this setting",
			"How far a record's timestamp may be from the node's clock. Removed in Kafka 4."),
	}
}
