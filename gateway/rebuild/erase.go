package rebuild

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/tiers"
)

// markErases sets the field "writing" of the unfinished erase requests, which makes their counts lower
// bounds (docs/internals/format/erase-requests.md). The bucket can have rewrites that the snapshot does not count.
func (r *run) markErases() {
	for i, d := range r.state.Documents {
		var request map[string]json.RawMessage
		if d.Kind != "erase" || json.Unmarshal(d.Body, &request) != nil || request["bounds"] == nil {
			continue
		}
		request["writing"] = json.RawMessage("true")
		if body, err := json.Marshal(request); err == nil {
			r.state.Documents[i].Body = body
		}
	}
}

// erasure is the part of an erase request's document that readers of a bucket need.
type erasure struct {
	Selector struct{ ID, Group string }
	Topic    tiers.TopicID `json:"topic_id"`
	Status   struct {
		Topic, State string
		RequestedAt  time.Time `json:"requested_at"`
		EndedAt      time.Time `json:"ended_at"`
	}
}

func (e erasure) id() string { return cmp.Or(e.Selector.Group, e.Selector.ID) }

// ended includes the state in which a request writes its last snapshot, after it has removed every copy.
func (e erasure) ended() bool { return !e.Status.EndedAt.IsZero() || e.Status.State == "finishing" }

func erasuresOf(st control.State) (out []erasure) {
	for _, d := range st.Documents {
		var e erasure
		if d.Kind == "erase" && json.Unmarshal(d.Body, &e) == nil {
			out = append(out, e)
		}
	}
	return out
}

// ErasingTopics returns the topics that have an unfinished erase request.
func ErasingTopics(st control.State) map[tiers.TopicID]bool {
	topics := map[tiers.TopicID]bool{}
	for _, e := range erasuresOf(st) {
		topics[e.Topic] = topics[e.Topic] || !e.ended()
	}
	return topics
}

// Erasures returns the sorted IDs of the erase requests that have ended in all their topics. It leaves out
// the abandoned ones, whose records may all remain.
func (v *Reading) Erasures() []string {
	undone := map[string]bool{}
	for _, e := range erasuresOf(v.run.state) {
		undone[e.id()] = undone[e.id()] || !e.ended() || e.Status.State == "abandoned"
	}
	maps.DeleteFunc(undone, func(_ string, is bool) bool { return is })
	return slices.Sorted(maps.Keys(undone))
}

// keepErasures restarts the running parts of the kept erase requests, and records all parts that the backup does not
// have as ended (KEEP-4). round is the backup's state.
func (r *run) keepErasures(round control.State) error {
	done, k := map[string]bool{}, r.kept
	for _, e := range erasuresOf(round) {
		done[e.Selector.ID] = e.ended()
	}
	for i, d := range r.state.Documents {
		var e erasure
		if d.Kind != "erase" || json.Unmarshal(d.Body, &e) != nil || done[e.Selector.ID] {
			continue
		}
		running := e.Status.EndedAt.IsZero()
		k.record.Erasures = append(k.record.Erasures, promotion.Erasure{Key: d.Key, Restarted: running})
		if !slices.Contains(k.findings.Erasures, e.id()) {
			k.findings.Erasures = append(k.findings.Erasures, e.id())
		}
		if running && e.Status.State != "preparing" {
			body, err := restartErasure(d.Body)
			if err != nil {
				return tiers.E(tiers.CorruptMessage, "restart erase request", d.Key, "%w", err)
			}
			r.state.Documents[i].Body = body
		}
	}
	return nil
}

// restartErasure returns the document of a running part without the progress of its rewrites.
func restartErasure(body []byte) ([]byte, error) {
	var part map[string]any
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if err := decoder.Decode(&part); err != nil {
		return nil, err
	}
	status, ok := part["status"].(map[string]any)
	if !ok {
		return nil, errors.New("it has no status")
	}
	status["state"] = "rewriting"
	partitions, _ := status["partitions"].([]any)
	for _, p := range partitions {
		if progress, ok := p.(map[string]any); ok {
			progress["rewritten"] = false
		}
	}
	return json.Marshal(part)
}

// noteKeptErasures describes the requests of Kept.Erasures.
func (r *run) noteKeptErasures() {
	for _, e := range erasuresOf(r.state) {
		switch {
		case !slices.Contains(r.kept.findings.Erasures, e.id()):
		case e.Status.EndedAt.IsZero():
			r.report.Note("erase request %s of topic %s was still running and restarts; if its keys are lost, it fails "+
				"and must be repeated", e.id(), e.Status.Topic)
		default:
			r.report.Note("repeat erase request %s of topic %s, from %s: it had not ended at the round, so its records "+
				"can be back", e.id(), e.Status.Topic, stamp(e.Status.RequestedAt))
		}
	}
}
