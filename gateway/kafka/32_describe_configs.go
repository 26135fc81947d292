package kafka

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// DescribeConfigs: v0-4, of topics, of groups and of this node.
//
//   - v0: whether a value is the default
//   - v1: where it comes from, synonyms
//   - v3: types and documentation
//   - v4: flexible
//
// A null or empty list of names selects all settings. A broker's empty name means the dynamic
// defaults of the whole cluster, of which there are none.
func (s *Server) describeConfigs(c *call) response {
	req, _ := c.req.(*kmsg.DescribeConfigsRequest)
	resp := kmsg.NewPtrDescribeConfigsResponse()
	resp.Version = req.Version
	resp.Resources = make([]kmsg.DescribeConfigsResponseResource, 0, len(req.Resources))
	code := codeNone
	req.Resources = distinct(req.Resources, func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} })
	for i := range req.Resources {
		r := &req.Resources[i]
		rr := kmsg.NewDescribeConfigsResponseResource()
		rr.ResourceType, rr.ResourceName, rr.Configs = r.ResourceType, r.ResourceName, []kmsg.DescribeConfigsResponseResourceConfig{}
		var entries []broker.ConfigEntry
		if rr.ErrorCode = c.authorizeConfigs(resource{r.ResourceType, r.ResourceName}); rr.ErrorCode == codeNone {
			var err error
			entries, err = s.configsOf(r.ResourceType, r.ResourceName)
			rr.ErrorCode, rr.ErrorMessage = codeOf(err), detail(err)
		}
		for _, e := range entries {
			if len(r.ConfigNames) == 0 || slices.Contains(r.ConfigNames, e.Name) {
				rr.Configs = append(rr.Configs, describeConfig(req, r.ResourceType, e))
			}
		}
		code = firstError(code, rr.ErrorCode)
		resp.Resources = append(resp.Resources, rr)
	}
	return response{resp: resp, code: code}
}

// configsOf returns the settings of a topic, a group or the node.
func (s *Server) configsOf(kind kmsg.ConfigResourceType, name string) ([]broker.ConfigEntry, error) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return s.dir.TopicConfigs(name)
	case kmsg.ConfigResourceTypeBroker:
		if name == "" {
			return nil, nil
		}
		if id, err := strconv.Atoi(name); err != nil || tiers.NodeID(id) != s.dir.Node().ID {
			return nil, tiers.E(tiers.InvalidRequest, "describe configs", "broker "+name, "this is node %d, which can describe only its own configuration", s.dir.Node().ID)
		}
		return slices.Concat(s.dir.NodeConfigs(), s.throttleConfigs()), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if name == "" {
			return nil, tiers.E(tiers.InvalidRequest, "describe configs", "", "the group name must not be empty")
		}
		return s.groupConfigs(), nil
	default:
		return nil, tiers.E(tiers.InvalidRequest, "describe configs", name, "resource type %d is not supported", kind)
	}
}

// groupConfigs returns the settings of any group, which all come from the node.
func (s *Server) groupConfigs() []broker.ConfigEntry {
	entry := func(name string, d time.Duration, doc string) broker.ConfigEntry {
		return broker.ConfigEntry{
			Name: name, Value: strconv.FormatInt(d.Milliseconds(), 10), Doc: doc,
			Source: sourceDefault, Type: broker.TypeInt, ReadOnly: true,
		}
	}
	return []broker.ConfigEntry{
		entry("consumer.heartbeat.interval.ms", s.groups.Interval(), "Heartbeat interval of KIP-848 members."),
		entry("consumer.session.timeout.ms", s.groups.SessionTimeout(), "Session timeout of KIP-848 members."),
	}
}

// Sources of a setting, as on the wire.
const (
	sourceTopic         = 1
	sourceDynamicBroker = 2
	sourceStaticBroker  = 4
	sourceDefault       = 5
)

func describeConfig(req *kmsg.DescribeConfigsRequest, kind kmsg.ConfigResourceType, e broker.ConfigEntry) kmsg.DescribeConfigsResponseResourceConfig {
	if e.Type == broker.TypeDouble && !strings.ContainsAny(e.Value, ".e") {
		e.Value += ".0" // as Java prints it
	}
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value, c.ReadOnly, c.IsSensitive = e.Name, shown(e.Value, e.Sensitive), e.ReadOnly, e.Sensitive
	c.Source, c.ConfigType = kmsg.ConfigSource(e.Source), kmsg.ConfigType(e.Type)
	c.IsDefault = isDefault(kind, e.Source)
	c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	if req.IncludeSynonyms {
		for _, y := range e.Synonyms {
			cs := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			cs.Name, cs.Value, cs.Source = y.Name, shown(y.Value, e.Sensitive), kmsg.ConfigSource(y.Source)
			c.ConfigSynonyms = append(c.ConfigSynonyms, cs)
		}
	}
	if req.IncludeDocumentation {
		c.Documentation = new(e.Doc)
	}
	return c
}

// isDefault derives v0's is_default flag from a source: a topic has no override, or a broker's
// value is not in its configuration.
func isDefault(kind kmsg.ConfigResourceType, source int8) bool {
	if kind == kmsg.ConfigResourceTypeTopic {
		return source != sourceTopic
	}
	return source == sourceDefault
}
