package broker

import (
	"fmt"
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

// invalidValue is the reason that a value is rejected.
type invalidValue string

func (r invalidValue) Error() string { return string(r) }

// unit returns the unit that a setting's name implies, for error messages.
func unit(name string) string {
	switch {
	case strings.HasSuffix(name, ".ms"):
		return " of milliseconds"
	case strings.HasSuffix(name, ".bytes"):
		return " of bytes"
	}
	return ""
}

func integer(name, broker string, kind int8, otherwise string, low, high int64, doc string, apply func(*partition.Config, int64)) TopicSetting {
	t := TopicSetting{
		Name: name, Broker: broker, Type: kind, Default: otherwise, Doc: doc,
		Valid: fmt.Sprintf("%d to %d", low, high),
	}
	if low == math.MinInt64 {
		t.Valid = "any whole number"
	} else if high == math.MaxInt64 {
		t.Valid = fmt.Sprintf("at least %d", low)
	}
	t.check = func(value string) (string, error) {
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil {
			return "", invalidValue("not a whole number" + unit(name))
		}
		if n < low && high == math.MaxInt64 {
			return "", invalidValue("must be " + t.Valid)
		}
		if n < low || n > high {
			return "", invalidValue("must be from " + t.Valid)
		}
		return strconv.FormatInt(n, 10), nil
	}
	if apply != nil {
		t.apply = func(c *partition.Config, value string) {
			n, _ := strconv.ParseInt(value, 10, 64) // already validated
			apply(c, n)
		}
	}
	return t
}

func boolean(name, broker, otherwise, doc string, apply func(*partition.Config, bool)) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: TypeBoolean, Default: otherwise, Doc: doc, Valid: "true or false"}
	t.check = func(value string) (string, error) {
		switch v := strings.ToLower(strings.TrimSpace(value)); v {
		case "true", "false":
			return v, nil
		}
		return "", invalidValue("neither true nor false")
	}
	if apply != nil {
		t.apply = func(c *partition.Config, value string) { apply(c, value == "true") }
	}
	return t
}

func oneOf(name, broker, otherwise string, words []string, doc string, apply func(*partition.Config, string)) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: TypeString, Default: otherwise, Doc: doc, Valid: strings.Join(words, ", "), apply: apply}
	t.check = func(value string) (string, error) {
		for _, w := range words {
			if w == strings.TrimSpace(value) {
				return w, nil
			}
		}
		return "", invalidValue("choose one of " + t.Valid)
	}
	return t
}

// fixed returns a setting that accepts only one value.
func fixed(name, broker string, kind int8, only, why, doc string) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: kind, Default: only, Doc: doc, Valid: only}
	t.check = func(value string) (string, error) {
		if strings.EqualFold(strings.TrimSpace(value), only) {
			return only, nil
		}
		return "", invalidValue("only " + only + " is accepted: " + why)
	}
	return t
}

func ratio(name, broker, otherwise, doc string) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: TypeDouble, Default: otherwise, Doc: doc, Valid: "0 to 1"}
	t.check = func(value string) (string, error) {
		f, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err != nil || math.IsNaN(f) || f < 0 || f > 1 {
			return "", invalidValue("not a number from 0 to 1")
		}
		return strconv.FormatFloat(f, 'g', -1, 64), nil
	}
	return t
}

func list(name, doc string) TopicSetting {
	t := TopicSetting{Name: name, Type: TypeList, Doc: doc, Valid: "a comma-separated list"}
	t.check = func(value string) (string, error) { return strings.Join(words(value), ","), nil }
	return t
}

// words splits the value of a list.
func words(value string) []string {
	var out []string
	for w := range strings.SplitSeq(value, ",") {
		if w = strings.TrimSpace(w); w != "" {
			out = append(out, w)
		}
	}
	return out
}
