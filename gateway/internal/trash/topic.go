package trash

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

const (
	documentKind   = control.TrashKind
	documentFormat = 1

	sourcePrefix = "trash "
	maxSources   = 25 // that fit into the source of an import
)

// Topic is the document of a topic that has trash, or may get some. Its times are Unix milliseconds.
type Topic struct {
	Format int           `json:"format"`
	ID     tiers.TopicID `json:"id"`

	// The topic at its latest removal.
	Name        string            `json:"name"`
	Configs     map[string]string `json:"configs"`
	Partitions  int32             `json:"partitions"`
	Replication int16             `json:"replication"`

	First   int64 `json:"first,omitempty"`   // the oldest Range.At since the document was created
	Last    int64 `json:"last"`              // the newest Range.At
	Emptied int64 `json:"emptied,omitempty"` // the removals up to this Range.At have expired early
	Erased  int64 `json:"erased,omitempty"`  // an erase request has covered those up to this one
	// Collected is the latest deadline of the manifests whose deletion has begun, unless they were emptied.
	Collected int64 `json:"collected,omitempty"`
	// Freed is Emptied for single histories, by historyKey.
	Freed map[string]int64 `json:"freed,omitempty"`

	// Whatever expires before ShortenedUntil is kept. Earlier has the values of the settings that were changed.
	ShortenedUntil int64             `json:"shortened_until,omitempty"`
	Earlier        map[string]string `json:"earlier,omitempty"`

	DeletedAt int64  `json:"deleted_at,omitempty"` // which precedes the At of its manifests
	Obstacle  string `json:"obstacle,omitempty"`   // to the upload of the deleted topic
	// HurryUntil is how long that upload waits only for failovers, because a restore has accepted the loss.
	HurryUntil int64 `json:"hurry_until,omitempty"`

	Restores []Restore `json:"restores,omitempty"`

	// Revision counts the changes that a rebuild must not lose. A snapshot has those up to Published.
	Revision  int64 `json:"revision"`
	Published int64 `json:"published"`
}

func historyKey(id tiers.PartitionID, gen tiers.HistoryGen) string {
	return fmt.Sprint(id.Index, "/", gen)
}

// emptied reports whether a removal has expired early.
func (t *Topic) emptied(r Range) bool {
	return r.At <= t.Emptied || r.Cause.MovesStart() && r.At <= t.Freed[historyKey(r.Partition, r.Gen)]
}

// Restore is the state of a restore from a topic's trash.
type Restore struct {
	At         int64  `json:"at"` // of its manifests
	Name       string `json:"name"`
	Source     string `json:"source"`            // identifies the new topic; see SourceOf
	Created    bool   `json:"created,omitempty"` // the attempt to create the new topic has ended
	Renewed    int64  `json:"renewed,omitempty"` // when that attempt last extended its time limit
	AcceptLoss bool   `json:"accept_loss,omitempty"`
	Hold       bool   `json:"hold,omitempty"`
	Diskless   bool   `json:"diskless,omitempty"`
	CanceledBy string `json:"canceled_by,omitempty"` // the ID of an erase request

	Ended int64    `json:"ended,omitempty"`
	Error string   `json:"error,omitempty"` // why it failed if it has ended, and otherwise the current obstacle
	Notes []string `json:"notes,omitempty"`
}

// Restore returns the restore with the given At, or nil.
func (t *Topic) Restore(at int64) *Restore {
	if i := slices.IndexFunc(t.Restores, func(r Restore) bool { return r.At == at }); i >= 0 {
		return &t.Restores[i]
	}
	return nil
}

// SourceOf returns the import source of a topic that is restored from t.
func SourceOf(t *Topic, at int64) string {
	text, earlier := fmt.Sprint(sourcePrefix, at, " ", t.ID.Hex()), Sources(t.Configs)
	for _, id := range earlier[:min(len(earlier), maxSources)] {
		text += " " + id.Hex()
	}
	return text
}

// Sources returns the topics from whose trash a topic with these settings was restored, directly or not.
func Sources(configs map[string]string) (ids []tiers.TopicID) {
	text, restored := strings.CutPrefix(configs[topicconfig.ImportSource], sourcePrefix)
	for field := range strings.FieldsSeq(text) {
		if id, err := tiers.ParseTopicID(field); restored && err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// InState reports whether a state has the document of a topic.
func InState(st control.State, id tiers.TopicID) bool {
	key := id.Hex()
	return slices.ContainsFunc(st.Documents, func(d control.Document) bool {
		return d.Kind == documentKind && d.Key == key
	})
}

func decodeTopic(body []byte) (t Topic, _ error) {
	const op = "read the trash"
	if len(body) == 0 {
		return t, nil
	}
	if err := json.Unmarshal(body, &t); err != nil {
		return t, tiers.E(tiers.CorruptMessage, op, "", "%w", err)
	}
	if t.Format != documentFormat {
		return t, tiers.E(tiers.UnsupportedVersion, op, "", "format %d is unknown: upgrade Strandline", t.Format)
	}
	return t, nil
}

// Topic returns the document of a topic. Its ID is zero if there is none.
func (b *Bin) Topic(ctx context.Context, id tiers.TopicID) (Topic, error) {
	d, err := b.o.Documents.Store.Document(ctx, documentKind, id.Hex())
	if err != nil {
		return Topic{}, err
	}
	return decodeTopic(d.Body)
}

// Topics returns all documents.
func (b *Bin) Topics(ctx context.Context) ([]Topic, error) {
	documents, err := b.o.Documents.Store.Documents(ctx, documentKind)
	out := make([]Topic, len(documents))
	for i := 0; err == nil && i < len(out); i++ {
		out[i], err = decodeTopic(documents[i].Body)
	}
	return out, err
}

// Edit changes a document in the control database. A zero ID stands for a missing one, before and after the
// change, which may be repeated.
func (b *Bin) Edit(ctx context.Context, id tiers.TopicID, change func(*Topic)) error {
	return b.o.Documents.Update(ctx, documentKind, id.Hex(), func(body []byte) ([]byte, error) {
		t, err := decodeTopic(body)
		if err != nil {
			return nil, err
		}
		change(&t)
		if t.ID.IsZero() {
			return nil, nil
		}
		return json.Marshal(t)
	})
}

// Publish returns once the bucket has the document's revision. Concurrent calls share a snapshot.
func (b *Bin) Publish(ctx context.Context, id tiers.TopicID) error {
	// A document that is published must not wait for the snapshot of another.
	if t, err := b.Topic(ctx, id); err != nil || t.Published == t.Revision {
		return err
	}
	if err := b.publishing.Take(ctx); err != nil {
		return unavailable(err)
	}
	defer b.publishing.Release()
	t, err := b.Topic(ctx, id)
	if err != nil || t.Published == t.Revision {
		return err
	}
	covered, err := b.Topics(ctx)
	if err == nil {
		err = b.host.Snapshot(ctx)
	}
	for _, t := range covered {
		if err == nil && t.Published != t.Revision {
			err = b.Edit(ctx, t.ID, func(now *Topic) { now.Published = max(now.Published, min(t.Revision, now.Revision)) })
		}
	}
	return err
}

// describe copies a live topic to its document.
func (t *Topic) describe(live control.Topic) {
	t.DeletedAt = max(t.DeletedAt, live.Deletion().At)
	live = unmarked(live)
	if t.ID.IsZero() || !maps.Equal(t.Configs, live.Configs) || int(t.Partitions) != len(live.Partitions) {
		t.Revision++
	}
	t.Format, t.ID, t.Name, t.Configs = documentFormat, live.ID, live.Name, live.Configs
	t.Partitions, t.Replication = int32(len(live.Partitions)), int16(live.Partitions[0].ReplicationFactor())
}

// NextAt returns the At of new manifests. It must be called within Edit.
func (b *Bin) NextAt(t *Topic) int64 {
	at := max(t.Last+1, b.o.Clock.Later(b.o.Now()).UnixMilli())
	if t.Last == 0 {
		t.First = at
	}
	t.Last = at
	return t.Last
}

// Begin prepares a removal from a topic, and returns the At of its manifests (TRASH-1).
func (b *Bin) Begin(ctx context.Context, live control.Topic) (at int64, _ error) {
	err := b.Edit(ctx, live.ID, func(t *Topic) {
		t.describe(live)
		at = b.NextAt(t)
	})
	if err != nil {
		return 0, err
	}
	return at, b.Publish(ctx, live.ID)
}

// Prepare writes the snapshot that Begin would need. It precedes RemovalLimit, because a snapshot can take any time.
func (b *Bin) Prepare(ctx context.Context, live control.Topic) error {
	t, err := b.Topic(ctx, live.ID)
	if err != nil {
		return err
	}
	t.describe(live)
	if t.Published != t.Revision {
		_, err = b.Begin(ctx, live)
	}
	return err
}

// BeforeChange precedes a change of a topic's settings. If that shortens retention, what expires next is kept.
func (b *Bin) BeforeChange(ctx context.Context, live control.Topic, next map[string]string) error {
	before := live.Configs
	live.Configs = next
	if noted, err := b.noteShortening(ctx, before, live); err != nil || !noted {
		return err
	}
	if err := b.Publish(ctx, live.ID); err != nil {
		return fmt.Errorf("nothing was changed, because the change could not be undone: %w", err)
	}
	return nil
}

// BeforeDefaults is BeforeChange for a node that starts with other defaults than the given ones. The node's
// next snapshot publishes the documents together with its defaults.
func (b *Bin) BeforeDefaults(ctx context.Context, earlier map[string]string, topics []control.Topic) error {
	for _, t := range topics {
		if _, err := b.noteShortening(ctx, topicconfig.Inheriting(earlier, t.Configs), t); err != nil {
			return err
		}
	}
	return nil
}

func (b *Bin) noteShortening(ctx context.Context, before map[string]string, live control.Topic) (bool, error) {
	keep := b.Keep(live)
	if keep == 0 {
		return false, nil
	}
	earlier, shortens := b.o.Settings.Shortening(before, live.Configs)
	if !shortens {
		return false, nil
	}
	return true, b.Edit(ctx, live.ID, func(t *Topic) {
		now, values := b.NextAt(t), maps.Clone(earlier)
		if now < t.ShortenedUntil+keep.Milliseconds() { // the trash of the previous change may remain
			maps.Copy(values, t.Earlier)
		}
		t.describe(live)
		t.ShortenedUntil, t.Earlier, t.Revision = now+keep.Milliseconds(), values, t.Revision+1
	})
}

// Now returns the time by which the trash expires.
func (b *Bin) Now() time.Time { return b.o.Clock.Earlier(b.o.Now()) }
