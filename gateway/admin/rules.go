package admin

import (
	"cmp"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// explainRules runs a dry run with the rules in the body and the topic's module. It has a route of its
// own, so that a leader of an earlier release rejects the request instead of ignoring the rules.
func (s *Server) explainRules(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	var in client.RulesQuery
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	topic := o.Identity().Name.Topic
	if in.Rules == "" || in.Offset != nil && (in.Key != nil || *in.Offset < 0) {
		return tiers.E(tiers.InvalidRequest, "explain rules", topic,
			"give the rules, and optionally either a key or an offset that is not negative")
	}
	q := partition.CompactionQuery{Offset: (*tiers.Offset)(in.Offset), Sample: in.Sample}
	if in.Key != nil {
		q.Key = []byte(*in.Key)
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	q.Policy = s.compactionPolicy(topic)
	q.Policy.Rules, q.Policy.Format = in.Rules, cmp.Or(in.Format, s.topicSetting(topic, "strandline.value.format"))
	if q.Policy, err = s.withDataSet(ctx, topic, q.Policy, in.DataSet); err != nil {
		return err
	}
	if err := s.o.Policies.CheckSchemas(ctx, topic, q.Policy); err != nil {
		return err
	}
	result, err := o.ExplainCompaction(ctx, q)
	return s.writeDryRun(w, r, o, result, err)
}

// compactionPolicy returns a topic's compaction policy, or the zero Policy.
func (s *Server) compactionPolicy(topic string) (p partition.Policy) {
	if t, ok := s.o.Broker.Catalog().Topic(topic); ok {
		p, _, _ = s.o.Broker.CompactionPolicyOf(t)
	}
	return p
}

// withRules puts a topic's rules before a module that is being tried, as activating it would, and gives
// it the named format or the topic's. The zero policy stands for the topic's own.
func (s *Server) withRules(topic string, p partition.Policy, format string) partition.Policy {
	own := s.compactionPolicy(topic)
	if p.Module == "" && format == "" {
		return p
	}
	if p = cmp.Or(p, own); p != (partition.Policy{}) {
		p.Rules, p.Format = own.Rules, cmp.Or(format, s.topicSetting(topic, topicconfig.ValueFormat))
	}
	if s.rules.UseDataSet(own) {
		p.DataSet = own.DataSet
	}
	return p
}

// topicSetting returns the value in effect, or "" if the topic was deleted.
func (s *Server) topicSetting(topic, name string) string {
	configs, _ := s.o.Broker.TopicConfigs(topic)
	for _, c := range configs {
		if c.Name == name {
			return c.Value
		}
	}
	return ""
}
