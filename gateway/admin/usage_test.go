package admin

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys"
)

func TestFiguresOfAnOfflinePartitionAreUnknown(t *testing.T) {
	r := newRig(t)
	post := func(path, body string) {
		t.Helper()
		if head, text := r.call(http.MethodPost, path, body); head.StatusCode >= 300 {
			t.Fatalf("%s: %s", path, text)
		}
	}
	figures := func() (client.Topic, string) {
		t.Helper()
		topics, err := r.client.TopicsWithSizes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, consumers := r.call(http.MethodGet, "/v1/topics/t/consumers?lag=true", "")
		return topics[0], consumers
	}
	r.create("t")
	post("/v1/topics/t/partitions/0/produce", `{"records": [{"value": "a"}, {"value": "b"}, {"value": "c"}]}`)
	post("/v1/groups/g/reset", `{"topics": ["t"], "to": 0, "confirm": true}`)
	post("/v1/topics/t/partitions/0/trim", `{"to": 1, "confirm": true}`)
	topic, consumers := figures()
	if topic.Offsets == nil || *topic.Offsets != 2 || !strings.Contains(consumers, `"lag":2`) {
		t.Errorf("two records remain: %+v, %s", topic, consumers)
	}

	r.disk.Add(fsys.Fault{Kinds: fsys.OpOpen, Sticky: true, Err: errors.New("bad sector")})
	post("/v1/topics/t/partitions", `{"partitions": 2}`)
	if topic, _ = figures(); topic.Offsets != nil || topic.Cleanup.Policy != "delete" {
		t.Errorf("one partition is offline: %+v", topic)
	}
	position := []consumerPosition{{Group: "g", Partition: 1}}
	row, _ := r.broker.Catalog().Topic("t")
	r.server.setLags(t.Context(), row, position)
	if lag := *position[0].Lag; lag != -1 {
		t.Errorf("the lag in the offline partition is %d", lag)
	}
}
