package compare

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestStores(t *testing.T) {
	found := []string{"evidence"}
	at := func(revision, snapshot int64) Store {
		return Store{Cluster: "c", Revisions: Reached(revision), Snapshots: Reached(snapshot)}
	}
	with := func(s Store, change func(*Store)) Store {
		change(&s)
		return s
	}
	unread := func(s *Store) { s.Unread = found }
	missing := func(s *Store) { s.Missing = found }
	unregistered := func(s *Store) { s.Unregistered = found }
	holder := func(generation int64, instance byte, revisions int64) Holder {
		return Holder{Generation: generation, Instance: [4]byte{instance}, Revisions: revisions}
	}
	claimed := func(h Holder, earlier ...Holder) Store { return Store{Claim: &Claim{Holder: h, Earlier: earlier}} }
	topic := tiers.TopicID{1}
	metadata := func(t Topic) Store { return Store{Topics: map[tiers.TopicID]Topic{topic: t}} }
	disk := func(topic tiers.TopicID, index int32, history tiers.HistoryGen) Store {
		return Store{Logs: map[tiers.PartitionID]Log{{Topic: topic, Index: index}: {History: history}}}
	}
	one := metadata(Topic{Histories: []tiers.HistoryGen{2}})
	lost := func(start string) Store { return Store{LastStart: start, Unread: found} }

	for name, c := range map[string]struct {
		first, second Store
		want          Order
	}{
		"equal counts":            {at(5, 2), at(5, 2), Same},
		"a lost change":           {at(4, 2), at(5, 2), Older},
		"a lost snapshot":         {at(5, 1), at(5, 2), Older},
		"a lost commit":           {Store{Commits: Reached(1)}, Store{Commits: Reached(2)}, Older},
		"lost producer IDs":       {Store{Producers: Count{Has: 1}}, Store{Producers: Reached(2)}, Older},
		"an unpublished change":   {Store{Revisions: Reached(4)}, Store{Revisions: Count{Has: 5, Expects: 4}}, Same},
		"each is ahead":           {at(4, 3), at(5, 2), Diverged},
		"a known loss, yet ahead": {with(at(6, 2), func(s *Store) { s.Lacks = found }), at(5, 2), Diverged},
		"another cluster":         {with(at(4, 2), func(s *Store) { s.Cluster = "d" }), at(5, 2), Unknown},

		"unread":             {Store{Unread: found}, at(5, 2), Unknown},
		"damaged and equal":  {with(at(5, 2), unread), at(5, 2), Unknown},
		"damaged and behind": {with(at(4, 2), unread), at(5, 2), Unknown},
		"damaged and ahead":  {with(at(6, 2), unread), at(5, 2), Newer},
		"its clean stop":     {Store{ReleasedBy: "b"}, lost("b"), Same},
		"an earlier stop":    {Store{ReleasedBy: "a"}, lost("b"), Unknown},
		"no stop or start":   {Store{}, lost(""), Unknown},

		"a missing object":            {with(at(5, 2), missing), at(5, 2), Older},
		"deleted by a newer bucket":   {with(at(6, 2), missing), at(5, 2), Newer},
		"an object without a row":     {with(at(5, 2), unregistered), at(5, 2), Newer},
		"kept by an older bucket":     {with(at(4, 2), unregistered), at(5, 2), Older},
		"replaced by a later segment": {with(with(at(5, 2), missing), unregistered), at(5, 2), Newer},

		"the same holder":      {claimed(holder(2, 'a', 5)), claimed(holder(2, 'a', 5)), Same},
		"a later holder":       {claimed(holder(3, 'b', 6), holder(2, 'a', 5)), claimed(holder(2, 'a', 5)), Newer},
		"beyond the history":   {claimed(holder(9, 'c', 6), holder(8, 'b', 5)), claimed(holder(2, 'a', 5)), Newer},
		"a reused generation":  {claimed(holder(2, 'b', 5)), claimed(holder(2, 'a', 5)), Diverged},
		"a shortened journal":  {claimed(holder(3, 'b', 6), holder(2, 'a', 4)), claimed(holder(2, 'a', 5)), Diverged},
		"a skipped generation": {claimed(holder(3, 'b', 6), holder(1, 'c', 4)), claimed(holder(2, 'a', 5)), Diverged},

		"a known log":         {one, disk(topic, 0, 2), Same},
		"an unfinished purge": {one, disk(topic, 0, 1), Same},
		"a later purge":       {one, disk(topic, 0, 3), Older},
		"a later partition":   {one, disk(topic, 1, 1), Older},
		"a later topic":       {one, disk(tiers.TopicID{2}, 0, 1), Older},
		"a deleted topic":     {metadata(Topic{Deleted: true}), disk(topic, 0, 1), Same},
	} {
		got := Stores(c.first, c.second)
		if got.Order != c.want || (got.Why() == "") != (c.want == Same) {
			t.Errorf("%s: got %+v, want %v", name, got, c.want)
		}
		opposite := map[Order]Order{Older: Newer, Newer: Older, Same: Same, Diverged: Diverged, Unknown: Unknown}
		back := Stores(c.second, c.first)
		if back.Order != opposite[c.want] || !slices.Equal(back.First, got.Second) {
			t.Errorf("%s, reversed: got %+v after %+v", name, back, got)
		}
	}
}
