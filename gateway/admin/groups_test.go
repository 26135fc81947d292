package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/tiers"
)

// reader makes a group with a member that reads t/0, and an offset for t/0 and t/1.
func (r *rig) reader(id string) classic.Identity {
	r.t.Helper()
	ctx := r.t.Context()
	j := classic.Join{
		NewID: "m", ClientID: "c", Host: "/10.0.0.1", Session: 10 * time.Second, Rebalance: time.Second,
		ProtocolType: classic.ConsumerProtocol, Protocols: []classic.Protocol{{Name: "range", Metadata: []byte("\x00\x00\x00\x00\x00\x01\x00\x01t")}},
	}
	got, err := r.groups.Join(ctx, id, j)
	if err != nil {
		r.t.Fatal(err)
	}
	who := classic.Identity{Member: got.Member}
	s := classic.Sync{Identity: who, Generation: got.Generation, Assignments: map[string][]byte{"m": []byte("\x00\x00\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x00")}}
	if _, err := r.groups.Sync(ctx, id, s); err != nil {
		r.t.Fatal(err)
	}
	for _, err := range r.groups.CommitAs(ctx, id, who, got.Generation, []groups.Commit{{Topic: "t", Epoch: tiers.NoEpoch}, {Topic: "t", Index: 1, Epoch: tiers.NoEpoch}}) {
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return who
}

func TestGroups(t *testing.T) {
	r := newRig(t)
	if _, body := r.call("GET", "/v1/groups", ""); strings.TrimSpace(body) != `{"groups":[]}` {
		t.Errorf("no groups: %s", body)
	}
	if _, err := r.broker.CreateTopic(t.Context(), broker.CreateTopic{Name: "t", Partitions: 2, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	const odd = "a/b: ünder?&#%"
	who := r.reader(odd)
	gs, err := r.client.Groups(t.Context())
	if err != nil || len(gs) != 1 || gs[0] != (client.Group{ID: odd, Type: "classic", State: "Stable", ProtocolType: "consumer", Generation: 1, Members: 1}) {
		t.Errorf("%+v, %v", gs, err)
	}
	g, err := r.client.Group(t.Context(), odd)
	if err != nil || fmt.Sprint(g.Detail) != "[{m  c 10.0.0.1 true [t/0]}]" || len(g.Offsets) != 2 || g.Offsets[0].Member != "m" || g.Offsets[1].Member != "" || g.Assignor != "range" {
		t.Errorf("%+v, %v", g, err)
	}
	if err := r.client.DeleteOffsets(t.Context(), odd, "t/1"); err == nil || !strings.Contains(err.Error(), "stop them first") {
		t.Errorf("offsets of a topic that is read: %v", err)
	}
	if _, err := r.groups.Leave(t.Context(), odd, []classic.Identity{who}); err != nil {
		t.Fatal(err)
	}
	if err := r.client.DeleteOffsets(t.Context(), odd, "t/1"); err != nil {
		t.Error(err)
	}
	if g, err = r.client.Group(t.Context(), odd); err != nil || len(g.Offsets) != 1 || g.Detail == nil {
		t.Errorf("%+v, %v", g, err)
	}
	if err := r.client.DeleteGroup(t.Context(), odd); err != nil {
		t.Error(err)
	}
}

// TestGroupsOfTypeConsumer: a KIP-848 group also shows its assignments, and is equally protected
// from operator changes.
func TestGroupsOfTypeConsumer(t *testing.T) {
	r := newRig(t)
	if _, err := r.broker.CreateTopic(t.Context(), broker.CreateTopic{Name: "t", Partitions: 2, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	h := modern.Heartbeat{
		Member: "m", ClientID: "c", Host: "/10.0.0.1", Names: []string{"t"}, Owned: []tiers.PartitionID{},
	}
	if _, err := r.groups.ConsumerHeartbeat(t.Context(), "new", h); err != nil {
		t.Fatal(err)
	}
	commits := []groups.Commit{{Topic: "t", Index: 1, Epoch: tiers.NoEpoch}}
	if err := r.groups.CommitAs(t.Context(), "new", classic.Identity{Member: "m"}, 1, commits)[0]; err != nil {
		t.Fatal(err)
	}
	g, err := r.client.Group(t.Context(), "new")
	want := client.Group{ID: "new", Type: "consumer", State: "Stable", ProtocolType: "consumer", Generation: 1, Members: 1}
	if err != nil || g.Group != want || fmt.Sprint(g.Detail) != "[{m  c 10.0.0.1 false [t/0 t/1]}]" || len(g.Offsets) != 2 || g.Offsets[0].Committed != -1 || g.Offsets[1].Committed != 0 || g.Offsets[1].Member != "m" || g.Assignor != "uniform" {
		t.Errorf("%+v, %v", g, err)
	}
	if gs, err := r.client.Groups(t.Context()); err != nil || len(gs) != 1 || gs[0] != want {
		t.Errorf("%+v, %v", gs, err)
	}
	for _, path := range []string{"/v1/groups/new", "/v1/groups/new/offsets?topic=t"} {
		if a, body := r.call("DELETE", path, ""); a.StatusCode != http.StatusConflict {
			t.Errorf("%s: %d %s", path, a.StatusCode, body)
		}
	}
}

func TestGroupProblems(t *testing.T) {
	r := newRig(t)
	if _, err := r.broker.CreateTopic(t.Context(), broker.CreateTopic{Name: "t", Partitions: 2, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	r.reader("live")
	for _, c := range []struct {
		method, path, body string
		status             int
		wantText           string
	}{
		{"GET", "/v1/groups/unknown", "", http.StatusNotFound, "neither members nor offsets"},
		{"DELETE", "/v1/groups/unknown", "", http.StatusNotFound, "neither members nor offsets"},
		{"DELETE", "/v1/groups/live", "", http.StatusConflict, "the group has members (1)"},
		{"DELETE", "/v1/groups/live/offsets", "", http.StatusBadRequest, "specify ?topic="},
		{"DELETE", "/v1/groups/live/offsets?topic=u", "", http.StatusNotFound, "no such topic"},
		{"POST", "/v1/groups/live/reset", `{"to":"latest","confirm":true}`, http.StatusConflict, "stop them first"},
		{"POST", "/v1/groups/live/reset", `{"to":"latest"}`, http.StatusBadRequest, "set dry_run to preview the new offsets, or confirm"},
		{"POST", "/v1/groups/live/reset", `{"to":"latest","dry_run":true,"confirm":true}`, http.StatusBadRequest, "set dry_run to preview the new offsets, or confirm"},
		{"POST", "/v1/topics/t/partitions/0/progress?group=live", `{"offset":0,"history_gen":1}`, http.StatusConflict, "use another group name"},
		{"DELETE", "/v1/topics/t/partitions/0/progress?group=live", "", http.StatusConflict, "use another group name"},
		{"POST", "/v1/topics/t/partitions/0/poll", `{"group":"live","auto_commit":true}`, http.StatusConflict, "use another group name"},
		{"POST", "/v1/topics/t/partitions/0/poll", `{"consumer":"live","auto_commit":true}`, http.StatusOK, "records"},
		{"POST", "/v1/groups/live/reset", `{"dry_run":true}`, http.StatusBadRequest, "one of the fields `to`, `since` and `shift_by`"},
		{"POST", "/v1/groups/live/reset", `{"to":1,"since":5,"dry_run":true}`, http.StatusBadRequest, "one of the fields `to`, `since` and `shift_by`"},
	} {
		if a, body := r.call(c.method, c.path, c.body); a.StatusCode != c.status || !strings.Contains(body, c.wantText) {
			t.Errorf("%s %s %s: %d %s", c.method, c.path, c.body, a.StatusCode, body)
		}
	}
}
