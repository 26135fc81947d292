package admin

import (
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) listTopics(w http.ResponseWriter, r *http.Request) error {
	out := client.Topics{Topics: []client.Topic{}}
	topics := s.o.Broker.Catalog().Topics()
	for _, t := range topics {
		listed := topicOf(t)
		listed.Cleanup = s.cleanupOf(t)
		out.Topics = append(out.Topics, listed)
	}
	if r.URL.Query().Get("sizes") == "true" {
		s.setSizes(r.Context(), topics, out.Topics)
		s.setDeadlines(r.Context(), topics, out.Topics)
	}
	return writeJSON(w, http.StatusOK, out)
}

func topicOf(t control.Topic) client.Topic {
	out := client.Topic{Name: t.Name, Partitions: len(t.Partitions), CreatedAt: t.CreatedAt, Configs: map[string]string{}}
	if !t.ID.IsZero() { // a dry run assigns no ID
		out.ID = t.ID.String()
	}
	maps.Copy(out.Configs, broker.SetOf(t))
	if state := broker.ImportOf(t); state.Running {
		out.Import = &client.ImportState{Source: state.Source, Synced: state.Synced.UTC()}
	}
	return out
}

func (s *Server) cleanupOf(t control.Topic) *client.TopicCleanup {
	c := s.o.Broker.CleanupConfigOf(t)
	out := &client.TopicCleanup{
		Policy: s.o.Broker.CleanupPolicyOf(t), RetentionMs: -1, RetentionBytes: c.Retention.Total.Bytes,
		RetentionPolicy: c.Retention.Policy.Module, CompactionPolicy: c.Compaction.Policy.Module,
		Rules: c.Compaction.Policy.Rules != "", Rewritten: c.Rewritten,
	}
	// The longest duration stands for any retention.ms that exceeds it.
	if age := c.Retention.Total.Age; age >= 0 && age < math.MaxInt64 {
		out.RetentionMs = age.Milliseconds()
	}
	switch {
	case c.Retention.LegalHold:
		out.PausedBy = "legal hold"
	case s.o.Suspensions.Reason(t.ID) != "":
		out.PausedBy = "suspension"
	case broker.ImportOf(t).Running:
		out.PausedBy = "import"
	}
	return out
}

func createRequest(in client.NewTopic) broker.CreateTopic {
	want := broker.CreateTopic{Name: in.Name, Partitions: -1, Replication: -1, Configs: map[string]*string{}, CheckOnly: in.CheckOnly}
	if in.Partitions != nil {
		want.Partitions = *in.Partitions
	}
	if in.Replication != nil {
		want.Replication = *in.Replication
	}
	for k, v := range in.Configs {
		want.Configs[k] = &v
	}
	return want
}

func (s *Server) createTopic(w http.ResponseWriter, r *http.Request) error {
	var in client.NewTopic
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	stateOf(r).object = "/v1/topics/" + url.PathEscape(in.Name)
	t, err := s.o.Broker.CreateTopic(r.Context(), createRequest(in))
	if err != nil {
		return err
	}
	if in.CheckOnly {
		return writeJSON(w, http.StatusOK, topicOf(t))
	}
	w.Header().Set("Location", "/v1/topics/"+url.PathEscape(t.Name))
	return writeJSON(w, http.StatusCreated, topicOf(t))
}

func (s *Server) addPartitions(w http.ResponseWriter, r *http.Request) error {
	var in client.PartitionCount
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	t, err := s.o.Broker.AddPartitions(r.Context(), r.PathValue("topic"), in.Partitions, in.CheckOnly)
	if err != nil {
		return err
	}
	out := topicOf(t)
	out.Partitions = int(in.Partitions) // also for a dry run
	return writeJSON(w, http.StatusOK, out)
}

// topic finds the topic that the path names.
func (s *Server) topic(r *http.Request) (control.Topic, error) {
	name := r.PathValue("topic")
	if err := broker.CheckTopicName(name); err != nil {
		return control.Topic{}, err
	}
	t, ok := s.o.Broker.Catalog().Topic(name)
	if !ok {
		return control.Topic{}, tiers.E(tiers.UnknownTopicOrPartition, "find topic", name, "there is no such topic")
	}
	return t, nil
}

func (s *Server) getTopic(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	detail, errs := describePartitions(r.Context(), s, s.peers.partition, t)
	for i, p := range t.Partitions {
		if errs[i] != nil {
			detail[i] = client.Partition{Index: p.Index, State: "offline", Reason: errs[i].Error(), LeaderEpoch: int32(p.Epoch), HistoryGen: int32(p.Gen)}
		}
	}
	out := client.TopicDetail{Topic: topicOf(t), Detail: detail, Assignments: s.assignmentsOf(t)}
	out.DeletionSuspended = s.o.Suspensions.Reason(t.ID)
	out.SwitchRequestedAt = s.o.Switching.RequestedAt(r.Context(), t)
	for _, p := range s.o.Broker.WaitingProducers(r.Context(), t) {
		out.WaitingProducers = append(out.WaitingProducers, client.WaitingProducer{
			ClientID: p.Client, RecordsPerSecond: p.RecordsPerSecond, RecordsInFlight: p.RecordsInFlight, Remedy: p.Remedy(),
		})
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) deleteTopic(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	if r.URL.Query().Get("free_space") == "true" {
		freed, err := s.o.Broker.DeleteTopicToFreeSpace(r.Context(), t.ID)
		if err != nil {
			return err
		}
		s.o.Undo.Forget(r.Context(), t.ID)
		return writeJSON(w, http.StatusOK, client.Freed(freed))
	}
	if err := s.o.Broker.DeleteTopic(r.Context(), t.ID); err != nil {
		return suggestFreeSpace(err, true)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) getConfigs(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	entries, err := s.o.Broker.TopicConfigs(t.Name)
	if err != nil {
		return err
	}
	out := client.Configs{Configs: []client.ConfigEntry{}}
	for _, e := range entries {
		c := client.ConfigEntry{Name: e.Name, Value: e.Value, Source: sourceName(e.Source), Doc: e.Doc}
		if n := len(e.Synonyms); n > 0 {
			c.Default = e.Synonyms[n-1].Value
		}
		out.Configs = append(out.Configs, c)
	}
	return writeJSON(w, http.StatusOK, out)
}

func sourceName(source int8) string {
	switch source {
	case broker.SourceTopic:
		return "topic"
	case broker.SourceStatic:
		return "node"
	}
	return "default"
}

// patchConfigs applies a JSON merge patch: a string sets a setting, and null restores its default.
func (s *Server) patchConfigs(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	var in map[string]*string
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	ops := configOps(in)
	if r.URL.Query().Get("check_only") == "true" {
		return s.checkConfigs(w, r, t.Name, ops)
	}
	if stateOf(r).reset, err = s.o.Broker.ChangeConfigs(r.Context(), t.Name, ops, false, false); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func configOps(patch map[string]*string) (ops []broker.ConfigOp) {
	for _, name := range slices.Sorted(maps.Keys(patch)) {
		op := broker.ConfigOp{Name: name, Op: broker.OpSet, Value: patch[name]}
		if op.Value == nil {
			op.Op = broker.OpDelete
		}
		ops = append(ops, op)
	}
	return ops
}

// checkConfigs reports what a change would delete, without applying it.
func (s *Server) checkConfigs(w http.ResponseWriter, r *http.Request, topic string, ops []broker.ConfigOp) error {
	preview, err := s.o.Broker.Preview(r.Context(), topic, broker.Proposal{Ops: ops})
	if err != nil {
		return err
	}
	effects, unread, err := preview.RetentionEffects(r.Context())
	if err != nil {
		return err
	}
	out := client.ConfigCheck{Effects: effectsOf(effects), Warnings: unread}
	if r.URL.Query().Get("compaction") == "true" {
		removals, err := s.o.Broker.CompactionEffects(r.Context(), topic, ops)
		if err != nil {
			return err
		}
		expiry := preview.PolicyEffects(r.Context())
		out.PolicyEffects = effectsOf(expiry)
		out.Warnings = append(out.Warnings, forecastWarnings(expiry)...)
		out.Warnings = append(out.Warnings, s.policyWarnings(r.Context(), topic, ops, preview)...)
		for _, e := range removals {
			out.Compaction = append(out.Compaction, client.CompactionEffect{
				CompactionCounts: client.CompactionCounts(e.CompactionCounts), Partition: e.Partition, Unknown: message(e.Unknown),
			})
		}
	}
	return writeJSON(w, http.StatusOK, out)
}

func effectsOf(effects []broker.Effect) []client.Effect {
	out := []client.Effect{}
	for _, e := range effects {
		c := client.Effect{
			Partition: e.Partition, LogStart: int64(e.LogStart), NewLogStart: int64(e.NewStart), Segments: e.Segments,
			LocalBytes: e.LocalBytes, RemoteBytes: e.RemoteBytes,
		}
		if e.Unknown != nil {
			c.Unknown = e.Unknown.Error()
		}
		out = append(out, c)
	}
	return out
}
