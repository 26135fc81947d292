package broker

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func TestCreateTopicsShareTheJournalWrite(t *testing.T) {
	r := newRig(t)
	n := r.start()
	var requests []CreateTopic
	for i := range 70 {
		requests = append(requests, CreateTopic{Name: fmt.Sprint("t.", i), Partitions: 1, Replication: 1})
	}
	requests[1].Name, requests[2].Partitions = "t_0", 0
	topics, errs := n.CreateTopics(t.Context(), requests)
	wantKind(t, "a name that collides within the request", errs[1], tiers.InvalidTopic)
	wantKind(t, "no partitions", errs[2], tiers.InvalidPartitions)
	st, _, err := control.ReadJournal(t.Context(), r.bucket)
	if err = errors.Join(append(errs[3:], errs[0], err)...); err != nil || len(st.Topics) != 68 || topics[69].Name != "t.69" {
		t.Fatalf("the bucket has %d topics: %v", len(st.Topics), err)
	}
	if keys := r.bucket.Keys("cluster/change/"); len(keys) > 0 {
		t.Errorf("%d change objects were written instead of one snapshot", len(keys))
	}
}
