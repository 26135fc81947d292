package topicconfig

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/partition"
)

func TestFlushSettingsOnlyStrengthenTheAckMode(t *testing.T) {
	s, err := New(false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		ack, name, value string
		want             partition.Ack
		every            time.Duration
	}{
		{"os", "flush.messages", "1", partition.AckFsync, time.Second},
		{"interval", "flush.ms", "0", partition.AckFsync, time.Second},
		{"os", "flush.ms", forever, partition.AckOS, time.Second},
		{"os", "flush.ms", "5000", partition.AckInterval, 5 * time.Second},
		{"interval", "flush.ms", "5000", partition.AckInterval, time.Second},
		{"interval", "flush.ms", "1", partition.AckInterval, time.Millisecond},
		{"fsync", "flush.ms", "5000", partition.AckFsync, time.Second},
	} {
		got := s.Config(map[string]string{"strandline.ack": c.ack, c.name: c.value})
		if got.Ack != c.want || got.FlushEvery != c.every {
			t.Errorf("%+v: got %v every %v", c, got.Ack, got.FlushEvery)
		}
	}
}
