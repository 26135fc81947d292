package gateway

import (
	"errors"
	"testing"

	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestOperatorRequestContinuesInTheNextLeaderEpoch(t *testing.T) {
	s := newSite(t)
	s.write(0, 10)
	first := mustOwner(t, s.Node)
	s.must(s.Broker().AcrossEpochs(t.Context(), first, func(o *partition.Owner) error {
		if o == first {
			s.switchTopic()
			s.awaitSwitch()
			s.write(10, 20)
		}
		return errors.Join(o.Roll(t.Context()), o.CopyAll(t.Context()))
	}))
	if end := mustOwner(t, s.Node).View().RemoteEnd; end != 20 {
		t.Errorf("the uploads end at offset %d, want 20", end)
	}

	last := mustOwner(t, s.Node)
	s.must(s.api.DeleteTopic(t.Context(), "orders"))
	await.True(t, "the end of its upload", func() bool { return last.View().Err != nil })
	if s.Broker().AcrossEpochs(t.Context(), last, func(o *partition.Owner) error { return o.Roll(t.Context()) }) == nil {
		t.Error("a deleted partition was rolled")
	}
}
