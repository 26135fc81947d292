package suspension

import (
	"cmp"
	"encoding/json"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

// Command ends a suspension.
const Command = "strandline topic resume-deletion"

const (
	documentKind   = "deletion"
	documentFormat = 1
)

// Record is the stored document; docs/internals/format/control-plane.md has its format.
type Record struct {
	Format    int                     `json:"format"`
	Origin    Origin                  `json:"origin,omitzero"`
	Restored  *Restored               `json:"restored,omitempty"`
	Suspended map[tiers.TopicID]Cause `json:"suspended,omitempty"`
}

// Origin is the configuration of the node that started last. It is zero below format level 4, where an
// earlier release could run with another configuration and leave it outdated.
type Origin struct {
	Defaults   map[string]string `json:"defaults,omitempty"` // of the settings that decide what is deleted
	Bucket     string            `json:"bucket,omitempty"`   // see Location
	SnapshotMs int64             `json:"snapshot_interval_ms,omitempty"`
}

// Restored is the comparison of defaults that a rebuild leaves to the nodes.
type Restored struct {
	Defaults map[string]string `json:"defaults,omitempty"` // from before the rebuild; empty if unknown
	Topics   []tiers.TopicID   `json:"topics"`             // without those that an operator has resumed
	Checked  []tiers.NodeID    `json:"checked,omitempty"`  // the nodes that have started since
}

// Cause is why a topic is suspended.
type Cause struct {
	Reason   string `json:"reason,omitempty"`   // found by a rebuild
	Defaults string `json:"defaults,omitempty"` // found by a node; the only trace of the earlier values
	// Guessed means that the topic's own settings may be wrong. A later rebuild finds complete
	// metadata, and must not take it for the original.
	Guessed bool `json:"guessed,omitempty"`
}

// String describes the cause. It is empty for the zero value.
func (c Cause) String() string {
	if c.Reason != "" && c.Defaults != "" {
		return c.Reason + ", and " + c.Defaults
	}
	return c.Reason + c.Defaults
}

func decode(body []byte) (Record, error) {
	const op = "read the suspended deletions"
	r := Record{Format: documentFormat}
	if len(body) > 0 {
		if err := json.Unmarshal(body, &r); err != nil {
			return r, tiers.E(tiers.CorruptMessage, op, "", "%w", err)
		}
	}
	if r.Format != documentFormat {
		return r, tiers.E(tiers.UnsupportedVersion, op, "", "format %d is unknown: upgrade Strandline", r.Format)
	}
	return r, nil
}

// encode returns nil for a record that need not be stored.
func (r *Record) encode() []byte {
	if len(r.Origin.Defaults)+len(r.Suspended) == 0 && r.Restored == nil {
		return nil
	}
	body, _ := json.Marshal(r) // no field can fail
	return body
}

func isRecord(d control.Document) bool { return d.Kind == documentKind }

// Read returns the record of a state, which is empty if it has none.
func Read(st control.State) (Record, error) {
	if i := slices.IndexFunc(st.Documents, isRecord); i >= 0 {
		return decode(st.Documents[i].Body)
	}
	return decode(nil)
}

// Suspend suspends a topic. The first finding of each kind stays.
func (r *Record) Suspend(id tiers.TopicID, c Cause) {
	if r.Suspended == nil {
		r.Suspended = map[tiers.TopicID]Cause{}
	}
	old := r.Suspended[id]
	r.Suspended[id] = Cause{cmp.Or(old.Reason, c.Reason), cmp.Or(old.Defaults, c.Defaults), old.Guessed || c.Guessed}
}

// Restore stores the record in a rebuilt state, and has each node check its defaults for the topics.
func (r *Record) Restore(st *control.State) {
	suspended := r.Suspended
	r.Restored, r.Suspended = nil, nil
	if len(st.Topics) > 0 {
		r.Restored = &Restored{Defaults: r.Origin.Defaults}
	}
	for _, t := range st.Topics {
		r.Restored.Topics = append(r.Restored.Topics, t.ID)
		if c, ok := suspended[t.ID]; ok {
			r.Suspend(t.ID, c)
		}
	}
	st.Documents = slices.DeleteFunc(st.Documents, isRecord)
	if body := r.encode(); body != nil {
		st.DocumentVersion++
		st.Documents = append(st.Documents, control.Document{Kind: documentKind, Version: st.DocumentVersion, Body: body})
	}
}

// Start applies U2 for a node that starts with the defaults of settings.
func (r *Record) Start(node tiers.NodeID, settings *topicconfig.Table, topics []control.Topic) {
	if r.Restored == nil {
		return
	}
	restored := map[tiers.TopicID]bool{}
	for _, id := range r.Restored.Topics {
		restored[id] = true
	}
	first := !slices.Contains(r.Restored.Checked, node)
	for _, t := range topics {
		if _, suspended := r.Suspended[t.ID]; suspended && !first || !restored[t.ID] {
			continue
		}
		reason := settings.DoubtDefaults(r.Restored.Defaults, t.Configs)
		if reason == "" {
			continue
		}
		if !first { // the node passed before, so an operator has changed a running installation
			r.Restored = nil
			return
		}
		r.Suspend(t.ID, Cause{Defaults: reason})
	}
	if first {
		r.Restored.Checked = append(r.Restored.Checked, node)
	}
}

// resume ends the suspension of a topic, also for the nodes that have not started yet.
func (r *Record) resume(id tiers.TopicID) {
	if _, suspended := r.Suspended[id]; suspended && r.Restored != nil {
		r.Restored.Topics = slices.DeleteFunc(r.Restored.Topics, func(t tiers.TopicID) bool { return t == id })
	}
	delete(r.Suspended, id)
}

// Location reduces a bucket's URL to what distinguishes the bucket from a copy.
func Location(bucket string) string {
	name, query, _ := strings.Cut(bucket, "?")
	options, _ := url.ParseQuery(query) // a driver wrote it
	if endpoint, err := url.Parse(options.Get("endpoint")); err == nil && endpoint.Host != "" {
		return name + " at " + path.Join(endpoint.Host, endpoint.Path)
	}
	return name
}
