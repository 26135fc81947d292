package broker

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers/partition"
)

const minInSync = "min.insync.replicas"

// replicasInSync is min.insync.replicas where there are several nodes.
func replicasInSync() TopicSetting {
	return integer(minInSync, minInSync, TypeInt, "1", 1, math.MaxInt16, "Replicas that must be in sync for acks=all; with fewer it is refused.",
		func(c *partition.Config, n int64) { c.MinInSync = int(n) })
}

// storedSettings are those of Kafka that are accepted and described, so that
// tools and clients work, but that change nothing here. Values that would
// promise what this server does not do are refused with the reason.
func storedSettings() []TopicSetting {
	list := []TopicSetting{
		fixed(minInSync, minInSync, TypeInt, "1", "a single node holds one copy: set topics.accept_any_replication to accept more anyway",
			"Copies that acks=all waits for. A single node holds one. With topics.accept_any_replication, larger values are accepted and act as 1."),
		boolean("preallocate", "log.preallocate", "false", "Whether a new segment file is preallocated. Room is reserved as the log grows.", nil),
		boolean("unclean.leader.election.enable", "unclean.leader.election.enable", "false", "Whether an out-of-sync replica is elected when no in-sync replica is online, which can lose records. It has no effect on a single node.",
			func(*partition.Config, bool) {}), // applied by the controller
		list("leader.replication.throttled.replicas", "Replicas whose reads by followers are throttled."),
		list("follower.replication.throttled.replicas", "Replicas whose fetches are throttled."),
		fixed("remote.copy.lag.ms", "log.remote.copy.lag.ms", TypeLong, "0", "closed segments are copied at once, so that a lost disk takes little with it; larger ones (segment.bytes, segment.ms) are copied later",
			"How long closed segments wait for their copy. They do not."),
		integer("remote.copy.lag.bytes", "log.remote.copy.lag.bytes", TypeLong, "-1", -1, math.MaxInt64, "Bytes behind a closed segment that end its wait for its copy. It does not wait.", nil),
		fixed("max.decompressed.message.bytes", "max.decompressed.message.bytes", TypeInt, "2147483639", "single records are not limited; max.message.bytes limits a batch, and strandline.max.decompressed.batch.bytes its decompressed size",
			"Largest record, decompressed. Only whole batches are limited: see strandline.max.decompressed.batch.bytes."),
		fixed("errors.deadletterqueue.group.enable", "errors.deadletterqueue.group.enable", TypeBoolean, "false", "share groups are not offered by this version",
			"Whether share groups may write to the topic what nobody could process. There are no share groups."),
	}
	list = append(list, formerSettings()...)
	for i := range list {
		if list[i].Valid == list[i].Default || list[i].apply != nil {
			continue // it says what is true here
		}
		list[i].Stored = true
		list[i].Doc += " Stored without effect."
	}
	return list
}

// formerSettings are those that Kafka 4 has dropped. MirrorMaker and scripts bring them
// from older clusters, and one that is not known would have it refuse all of a topic's.
func formerSettings() []TopicSetting {
	format := TopicSetting{
		Name: "message.format.version", Type: TypeString, Default: "3.0-IV1", Valid: "0.11 and later versions of Kafka",
		Doc: "Version of Kafka whose record format is stored. All since 0.11 have the same, which is the one here. Dropped by Kafka 4.",
	}
	format.check = func(value string) (string, error) {
		value = strings.TrimSpace(value)
		major, rest, _ := strings.Cut(value, ".")
		minor, _, _ := strings.Cut(rest, ".")
		n, err := strconv.ParseUint(major, 10, 8)
		if err != nil || n == 0 && minor != "11" {
			return "", refusal("use 0.11 or later: the record formats before it are not kept")
		}
		return value, nil
	}
	return []TopicSetting{
		format,
		boolean("message.downconversion.enable", "", "false", "Whether records are converted for consumers older than Kafka 0.11. Those cannot connect. Dropped by Kafka 4.", nil),
		fixed("message.timestamp.difference.max.ms", "", TypeLong, forever, "set message.timestamp.before.max.ms and message.timestamp.after.max.ms, which took its place",
			"How far a record's timestamp may be from the node's clock. Dropped by Kafka 4."),
	}
}

// refusal is a reason why a value is not accepted.
type refusal string

func (r refusal) Error() string { return string(r) }

// unit is how a number's name says what it counts.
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
	if high == math.MaxInt64 {
		t.Valid = fmt.Sprintf("at least %d", low)
	}
	t.check = func(value string) (string, error) {
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil {
			return "", refusal("not a whole number" + unit(name))
		}
		if n < low || n > high {
			return "", refusal("not in range: " + t.Valid)
		}
		return strconv.FormatInt(n, 10), nil
	}
	if apply != nil {
		t.apply = func(c *partition.Config, value string) {
			n, _ := strconv.ParseInt(value, 10, 64) // was checked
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
		return "", refusal("neither true nor false")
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
			if w == value {
				return w, nil
			}
		}
		return "", refusal("choose one of " + t.Valid)
	}
	return t
}

// fixed is a setting of which one value alone tells the truth.
func fixed(name, broker string, kind int8, only, why, doc string) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: kind, Default: only, Doc: doc, Valid: only}
	t.check = func(value string) (string, error) {
		if strings.TrimSpace(value) == only {
			return only, nil
		}
		return "", refusal("only " + only + " is accepted: " + why)
	}
	return t
}

func ratio(name, broker, otherwise, doc string) TopicSetting {
	t := TopicSetting{Name: name, Broker: broker, Type: TypeDouble, Default: otherwise, Doc: doc, Valid: "0 to 1"}
	t.check = func(value string) (string, error) {
		f, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err != nil || math.IsNaN(f) || f < 0 || f > 1 {
			return "", refusal("not a number from 0 to 1")
		}
		return strconv.FormatFloat(f, 'g', -1, 64), nil
	}
	return t
}

func list(name, doc string) TopicSetting {
	t := TopicSetting{Name: name, Type: TypeList, Doc: doc, Valid: "words with commas between them"}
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
