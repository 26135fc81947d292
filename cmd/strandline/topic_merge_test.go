package main

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestTopicMerge(t *testing.T) {
	s := newShell(t)
	s.must("topic", "create", "c", "--partitions", "2", "--set", "retention.ms=-1")
	for range 3 {
		record := client.Record{Value: []byte("v"), Timestamp: time.Unix(1, 0)} // all in one window
		if _, err := client.New(s.admin, nil).ProduceTo(t.Context(), "c", 0, record); err != nil {
			t.Fatal(err)
		}
		s.must("topic", "roll", "c")
	}
	out := s.must("topic", "merge", "c")
	if !strings.Contains(out, "c/0: merged 3 segments into 1") || !strings.Contains(out, "c/1: nothing to merge") {
		t.Errorf("unexpected output:\n%s", out)
	}
	s.must("verify", "c", "--deep")
	s.must("topic", "config", "c", "--set", "strandline.merge=never")
	s.rejected(1, "strandline.merge=always", "topic", "merge", "c/0")
}
