package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestAcceptingTheLossOfATopicSparesAPartitionWhoseLeaderIsOffline(t *testing.T) {
	var accepted []bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request client.Reopen
		if json.NewDecoder(r.Body).Decode(&request) == nil {
			accepted = append(accepted, request.AcceptLoss)
		}
		_ = json.NewEncoder(w).Encode(client.TopicDetail{
			Detail: []client.Partition{{State: "online"}, {State: "online"}, {State: "online"}},
			Assignments: []client.Assignment{
				{Leader: 1}, {Leader: -1, LeaderOffline: true}, {Leader: -1}, // the last one has lost its disk
			},
		})
	}))
	defer node.Close()
	for _, want := range []struct {
		partitions []int32
		accepted   []bool
	}{
		{[]int32{0, 1, 2}, []bool{true, false, true}},
		{[]int32{1}, []bool{true}},
	} {
		accepted = nil
		c := &cobra.Command{}
		c.SetContext(t.Context())
		c.SetOut(io.Discard)
		err := reopen(c, client.New(node.Listener.Addr().String(), node.Client()), "t", want.partitions, true)
		if err != nil || !slices.Equal(accepted, want.accepted) {
			t.Errorf("partitions %v: accepted %v, want %v: %v", want.partitions, accepted, want.accepted, err)
		}
	}
}
