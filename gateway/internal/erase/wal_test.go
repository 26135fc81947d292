package erase

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/selection"
)

func TestBlockedTopicDelaysNoOtherReadOfTheWAL(t *testing.T) {
	a, b, blocked := tiers.TopicID{1}, tiers.TopicID{2}, tiers.TopicID{3}
	w := new(Service).newWALScan(nil)
	w.expected = map[tiers.TopicID]bool{a: true, b: true, blocked: true}
	var reads []int
	gets := func(topic tiers.TopicID) bool {
		_, err := w.objects(topic, nil, func(judges selection.Judges) (map[tiers.TopicID][]string, error) {
			reads = append(reads, len(judges))
			return nil, nil
		})
		return err == nil
	}
	if gets(a) || gets(b) {
		t.Error("the read began while a topic was being rewritten")
	}
	w.leave(blocked)
	if !gets(a) || !gets(b) || !gets(blocked) || !slices.Equal(reads, []int{2, 1}) {
		t.Errorf("the reads covered %v topics", reads)
	}
}
