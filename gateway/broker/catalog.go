package broker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Catalog is an immutable snapshot of the topics. Callers must not modify the values that it
// returns.
type Catalog struct {
	// These include the deleted topics whose records are on their way to the trash.
	entries []*entry // sorted by name
	byName  map[string]*entry
	byID    map[tiers.TopicID]*entry

	topics []control.Topic // sorted by name
	whole  *Catalog        // see WithDeleted
}

// entry is a topic with the slots of its partitions, by index.
type entry struct {
	topic    control.Topic
	slots    []*slot
	usesSeal bool // caches topic.UsesSeal
	purging  bool // a slot may be fenced for a purge; belongs to the holder of the operations token
}

func newCatalog(entries []*entry) *Catalog {
	c := &Catalog{
		entries: entries,
		byName:  make(map[string]*entry, len(entries)),
		byID:    make(map[tiers.TopicID]*entry, len(entries)),
		topics:  make([]control.Topic, 0, len(entries)),
	}
	slices.SortFunc(c.entries, func(a, b *entry) int { return strings.Compare(a.topic.Name, b.topic.Name) })
	for _, e := range entries {
		c.topics = append(c.topics, e.topic)
		c.byName[e.topic.Name] = e
		c.byID[e.topic.ID] = e
	}
	c.whole = c
	visible := *c
	visible.topics = slices.DeleteFunc(slices.Clone(c.topics), control.Topic.Deleted)
	return &visible
}

// WithDeleted returns a catalog that also has the deleted topics whose partitions are still open. It is for
// replication, elections and transaction markers, and never for clients.
func (c *Catalog) WithDeleted() *Catalog { return c.whole }

func (c *Catalog) hides(e *entry) bool { return e == nil || c != c.whole && e.topic.Deleted() }

func (c *Catalog) topicOf(e *entry) (control.Topic, bool) {
	if c.hides(e) {
		return control.Topic{}, false
	}
	return e.topic, true
}

// Topic finds a topic by name.
func (c *Catalog) Topic(name string) (control.Topic, bool) { return c.topicOf(c.byName[name]) }

// TopicByID finds a topic by id.
func (c *Catalog) TopicByID(id tiers.TopicID) (control.Topic, bool) { return c.topicOf(c.byID[id]) }

// Topics returns all topics, sorted by name. Every call returns the same slice.
func (c *Catalog) Topics() []control.Topic { return c.topics }

// clash finds a topic whose name differs from name only in '.' and '_'. Such names collide in
// metric names, so Kafka rejects the second topic.
func (c *Catalog) clash(name string) (string, bool) {
	letters := strings.ReplaceAll(name, ".", "_")
	for _, e := range c.entries {
		if e.topic.Name != name && strings.ReplaceAll(e.topic.Name, ".", "_") == letters {
			return e.topic.Name, true
		}
	}
	return "", false
}

func (c *Catalog) slots() []*slot {
	var out []*slot
	for _, e := range c.entries {
		out = append(out, e.slots...)
	}
	return out
}

func (e *entry) owner(index int32) (*partition.Owner, error) {
	if index < 0 || int(index) >= len(e.slots) {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "find partition", e.topic.Name,
			"partition %d does not exist; the topic's partition count is %d", index, len(e.slots))
	}
	if id := &e.slots[index].identity; id.Leader == noLeader {
		return nil, errRebuilt(*id)
	}
	s := e.slots[index].state.Load()
	if o := cmp.Or(s.owner, s.previous); o != nil {
		return o, nil
	}
	return nil, s.err
}
