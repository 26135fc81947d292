package admin

import (
	"context"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) resumeDeletion(w http.ResponseWriter, r *http.Request) error {
	const op = "resume deletion"
	var in client.ResumeDeletion
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	if in.All == (len(in.Topics) > 0) {
		return tiers.E(tiers.InvalidRequest, op, "", "give either topics or all")
	}
	var topics []control.Topic
	if in.All {
		topics = s.o.Suspensions.Among(s.o.Broker.Catalog().Topics())
	}
	for _, name := range in.Topics {
		t, ok := s.o.Broker.Catalog().Topic(name)
		if !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, name, "there is no such topic")
		}
		topics = append(topics, t)
	}
	out := client.ResumedTopics{Topics: []client.ResumedTopic{}}
	for _, t := range s.o.Suspensions.Among(topics) {
		out.Topics = append(out.Topics, s.previewResume(r.Context(), t))
	}
	if !in.CheckOnly {
		if err := s.o.Broker.ResumeDeletion(r.Context(), topics); err != nil {
			return err
		}
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) previewResume(ctx context.Context, t control.Topic) client.ResumedTopic {
	out := client.ResumedTopic{
		Name: t.Name, Reason: s.o.Suspensions.Reason(t.ID), Settings: map[string]string{},
		Effects: effectsOf(s.o.Broker.ResumeEffects(ctx, t)),
	}
	entries, _ := s.o.Broker.TopicConfigs(t.Name) // a topic that was just deleted has none
	for _, e := range entries {
		switch e.Name {
		case topicconfig.CleanupPolicy, "retention.ms", "retention.bytes":
			out.Settings[e.Name] = e.Value
		case topicconfig.LegalHold, topicconfig.PolicyModule, topicconfig.CompactionModule, topicconfig.Rules:
			if e.Source != broker.SourceDefault {
				out.Settings[e.Name] = e.Value
			}
		}
	}
	return out
}
