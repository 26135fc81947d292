package compat

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// partSeparator divides a result into parts, of which the page shows only those that differ.
const partSeparator = " / "

func (o outcome) abridged() outcome {
	theirs, ours := strings.Split(o.apache, partSeparator), strings.Split(o.ours, partSeparator)
	if o.apache == o.ours || len(theirs) != len(ours) {
		return o
	}
	for i := len(theirs) - 1; i >= 0; i-- {
		if theirs[i] == ours[i] {
			theirs, ours = slices.Delete(theirs, i, i+1), slices.Delete(ours, i, i+1)
		}
	}
	return outcome{o.question, strings.Join(theirs, "; "), strings.Join(ours, "; ")}
}

// settingQuestions has one check for each topic setting that Kafka knows. It compares the type, the
// source of the default, and for each sample value either the error or what is read back.
func settingQuestions(apache *peer) (out []question) {
	create("settings", 1, 1)(apache)
	for _, c := range describe(apache, "settings") {
		out = append(out, question{"`" + c.Name + "`", func(p *peer) string {
			topic := "setting-" + c.Name
			create(topic, 1, 1)(p)
			all := describe(p, topic)
			i := slices.IndexFunc(all,
				func(o kmsg.DescribeConfigsResponseResourceConfig) bool { return o.Name == c.Name })
			if i < 0 {
				return "unknown"
			}
			parts := []string{
				fmt.Sprintf("%v, read-only %v", all[i].ConfigType, all[i].ReadOnly),
				all[i].Source.String(),
			}
			for _, value := range samples(c) {
				parts = append(parts, fmt.Sprintf("`%s`: %s", value, trySetting(p, c.Name, value)))
			}
			return strings.Join(parts, partSeparator)
		}})
	}
	slices.SortFunc(out, func(a, b question) int { return strings.Compare(a.name, b.name) })
	return out
}

// samples returns values on both sides of a setting's bounds.
func samples(c kmsg.DescribeConfigsResponseResourceConfig) []string {
	special := map[string][]string{
		"cleanup.policy":         {"", "compact", "compact, delete", "delete,delete", "Delete"},
		"compression.type":       {"uncompressed", "gzip", "snappy", "lz4", "zstd", " zstd ", "none", "GZIP"},
		"compression.gzip.level": {"-2", "-1", "0", "1", "9", "10"},
		"compression.lz4.level":  {"0", "1", "17", "18"},
		"compression.zstd.level": {"-131073", "-131072", "22", "23"},
		"message.timestamp.type": {"CreateTime", "LogAppendTime", "createtime"},
		"segment.bytes":          {"13", "1048575", "1048576", "2147483647", "2147483648"},
		"segment.index.bytes":    {"3", "4", "2147483647"},
	}
	if values, ok := special[c.Name]; ok {
		return values
	}
	return map[kmsg.ConfigType][]string{
		kmsg.ConfigTypeBoolean: {"true", "FALSE", "1"},
		kmsg.ConfigTypeInt:     {"-1", "0", "1", "2", "2147483648"},
		kmsg.ConfigTypeLong:    {"-3", "-2", "-1", "0", "1", "9223372036854775807", "1.5"},
		kmsg.ConfigTypeDouble:  {"-0.1", "0", "0.25", "1", "1.1"},
		kmsg.ConfigTypeList:    {"", "*", "0:1,1:1", "x"},
	}[c.ConfigType]
}

// trySetting creates a topic with one setting, and returns the value and source in the response.
func trySetting(p *peer, setting, value string) string {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: fmt.Sprint("value-", p.sent), NumPartitions: 1, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: setting, Value: &value}},
	}}
	r := roundTrip[*kmsg.CreateTopicsResponse](p, req).Topics[0]
	if r.ErrorCode != 0 {
		return name(r.ErrorCode)
	}
	p.await(r.Topic, 1)
	defer deleteTopic(&r.Topic, [16]byte{})(p)
	for _, c := range describe(p, r.Topic) {
		if c.Name == setting && c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			return fmt.Sprintf("%q", *c.Value)
		}
	}
	return "not the topic's own"
}

func describe(p *peer, topic string) []kmsg.DescribeConfigsResponseResourceConfig {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: topic,
	}}
	return roundTrip[*kmsg.DescribeConfigsResponse](p, req).Resources[0].Configs
}

func metadataVersion(p *peer) string {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "compat", "1"
	for _, f := range roundTrip[*kmsg.ApiVersionsResponse](p, req).FinalizedFeatures {
		if f.Name == "metadata.version" {
			return fmt.Sprint(f.MaxVersionLevel)
		}
	}
	return "none"
}

// offsetsTopic describes the topic that Kafka creates when a coordinator is first looked up.
func offsetsTopic(p *peer) string {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = []string{"any"}
	retryUntil(p, req, func(r *kmsg.FindCoordinatorResponse) bool { return !loading(r.Coordinators[0].ErrorCode) })
	return metadata(new("__consumer_offsets"), [16]byte{})(p)
}
