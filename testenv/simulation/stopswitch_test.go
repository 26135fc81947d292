package simulation

// A node stops while a switch to object-first has records to upload.

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestStopUploadsAPartitionWhoseSwitchIsPending(t *testing.T) {
	directedStory(t, func(s *story) {
		s.require(s.switchToObjectFirst(), "the switch was refused")
		s.stopNodes(s.machines...)
		state := checked(backup.Read(s.ctx, s.bucket, []string{storyTopic}, nil))(s.world)
		s.equal(state.Faults, "[]")
		s.equal(state.Report.Partitions[0].LogEnd, s.live.stable())
		s.startNodes(s.machines...)
	})
}

func TestMoveDuringASwitchAdvisesFinishingIt(t *testing.T) {
	directedStory(t, func(s *story) {
		s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrUnavailable})
		s.take("switch", "wait")
		s.stopNodes(s.machines...)
		s.bucket.Clear()
		s.rejected(s.moveBucket(), "`strandline topic switch t --status`")
		s.startNodes(s.machines...)
		s.take("move")
	})
}
