package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// report is what the page tells.
type report struct {
	version  string // of Apache Kafka
	sections []section
	ranges   [2]map[int16][2]int16 // of request versions: Kafka's and ours
	differ   [][3]string           // settings of a topic with another default
	theirs   []string              // settings that only Kafka knows
	ours     []string
	rates    []rate
}

// page writes docs/COMPATIBILITY.md.
func (r *report) page(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	alike, differ := 0, 0
	for _, s := range r.sections {
		for _, a := range s.answers {
			if a.apache == a.ours {
				alike++
			} else {
				differ++
			}
		}
	}
	say("# Compatibility with Apache Kafka\n")
	say("Written by `make compat` on %s; do not edit. The same %d questions went to Apache Kafka %s (one node, KRaft) and to Strandline, in the same versions of the protocol: %d answers are the same, %d differ.\n",
		time.Now().UTC().Format(time.DateOnly), alike+differ, r.version, alike, differ)
	r.clients(t, say)
	r.differences(say)
	r.settings(say)
	r.speeds(say)
	r.requests(say)
	say("## Answered alike\n")
	for _, s := range r.sections {
		var names []string
		for _, a := range s.answers {
			if a.apache == a.ours {
				names = append(names, a.question)
			}
		}
		say("**%s**: %s.\n", s.title, strings.Join(names, "; "))
	}
	return strings.TrimRight(b.String(), "\n") + "\n"
}

func (r *report) differences(say func(string, ...any)) {
	why := reasons()
	say("## What differs\n")
	say("| question | Apache Kafka | Strandline | why |\n|---|---|---|---|")
	for _, s := range r.sections {
		for _, a := range s.answers {
			if a.apache != a.ours {
				say("| %s: %s | %s | %s | %s |", s.title, a.question, a.apache, a.ours, why[a.question])
			}
		}
	}
	say("")
}

func (r *report) settings(say func(string, ...any)) {
	say("Settings of a topic, where it has none of its own:\n")
	say("| | Apache Kafka | Strandline |\n|---|---|---|")
	for _, d := range r.differ {
		say("| `%s` | `%s` | `%s` |", d[0], d[1], d[2])
	}
	for _, k := range r.theirs {
		say("| `%s` | known | not known |", k)
	}
	for _, k := range r.ours {
		say("| `%s` | | known |", k)
	}
	say("")
}

func (r *report) speeds(say func(string, ...any)) {
	say("## Side by side\n")
	say("`strandline bench` against both in turns on one machine of %s, medians of %d rounds after one to warm up: %d records of 1 KiB into 4 partitions as fast as they go, the same read from the start, then %d records per second for 5 s. Client and broker share the processors. Processor time is the broker's.%s\n",
		cores(), rounds, bulk, steadyRate, busy())
	say("| | produce MiB/s | CPU s/GiB | consume MiB/s | CPU s/GiB | p50 ms | p99 ms |\n|---|---|---|---|---|---|---|")
	for _, x := range r.rates {
		say("| %s | %.0f | %.2f | %.0f | %.2f | %.2f | %.2f |", x.name, x.Produce, x.ProduceCPU, x.Consume, x.ConsumeCPU, x.P50, x.P99)
	}
	say("")
}

// requests lists the versions of each request, as both advertise them.
func (r *report) requests(say func(string, ...any)) {
	say("## Requests\n")
	say("What is not served is not advertised, so clients fall back or say so.\n")
	say("| key | request | Apache Kafka | Strandline |\n|---|---|---|---|")
	keys := map[int16]bool{}
	for _, side := range r.ranges {
		for k := range side {
			keys[k] = true
		}
	}
	show := func(side map[int16][2]int16, key int16) string {
		if v, ok := side[key]; ok {
			return fmt.Sprintf("%d-%d", v[0], v[1])
		}
		return ""
	}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		say("| %d | %s | %s | %s |", k, kmsg.NameForKey(k), show(r.ranges[0], k), show(r.ranges[1], k))
	}
	say("")
}

// clients lists what `make clients` runs, from the files that name the versions.
func (r *report) clients(t *testing.T, say func(string, ...any)) {
	t.Helper()
	say("## Clients\n")
	say("`make clients`, a part of the check of every change, runs them against the program:\n")
	say("| client | version | what is run |\n|---|---|---|")
	module, err := os.ReadFile("../golang/go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{"github.com/twmb/franz-go", "franz-go", "its own suite, without transactions"},
		{"github.com/IBM/sarama", "sarama", "its own functional tests, without transactions"},
		{"github.com/segmentio/kafka-go", "segmentio/kafka-go", "a topic's life"},
	} {
		say("| %s | %s | %s |", c[1], find(t, module, regexp.QuoteMeta(c[0])+` v(\S+)`), c[2])
	}
	if module, err = os.ReadFile("../confluent/go.mod"); err != nil {
		t.Fatal(err)
	}
	say("| confluent-kafka-go (librdkafka) | %s | a topic's life |", find(t, module, `confluent-kafka-go/v2 v(\S+)`))
	var node struct {
		Dependencies map[string]string `json:"dependencies"`
	}
	b, err := os.ReadFile("../node/package.json")
	if err == nil {
		err = json.Unmarshal(b, &node)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"kafkajs", "@platformatic/kafka"} {
		say("| %s | %s | a topic's life |", name, node.Dependencies[name])
	}
	python, err := os.ReadFile("../python/requirements.txt")
	if err != nil {
		t.Fatal(err)
	}
	say("| kafka-python | %s | a topic's life |", find(t, python, `kafka-python\S*==(\S+)`))
	say("| confluent-kafka (librdkafka) | %s | a topic's life |", find(t, python, `confluent-kafka==(\S+)`))
	say("| sarama, kafka-python | 1.45.0, 2.0.2 | older versions: produce and consume with every codec |")
	say("| kcat (librdkafka) | Debian's | codecs, look-ups, a group |")
	say("| Kafka's command-line tools | %s | 17 tools, among them DumpLogSegments, which reads the files of a partition |\n", r.version)
}

func find(t *testing.T, in []byte, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindSubmatch(in)
	if m == nil {
		t.Fatalf("%s is not there", pattern)
	}
	return string(m[1])
}
