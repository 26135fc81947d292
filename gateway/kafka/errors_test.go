package kafka

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/tiers"
)

// Only a wait for replicas or an error without a kind becomes a timeout when its deadline passes.
func TestCodeOfExpiredWait(t *testing.T) {
	expired := func(k tiers.Kind) error { return tiers.E(k, "append", "t-0", "%w", context.DeadlineExceeded) }
	for want, errs := range map[*kerr.Error][]error{
		kerr.RequestTimedOut:              {expired(tiers.ReplicasTimedOut), expired(tiers.Other)},
		kerr.KafkaStorageError:            {expired(tiers.StorageFailed)},
		kerr.NotEnoughReplicasAfterAppend: {tiers.E(tiers.ReplicasTimedOut, "append", "t-0", "the ISR shrank")},
	} {
		for _, err := range errs {
			if got := codeOf(err); got != want.Code {
				t.Errorf("%v: got %s, want %s", err, codeName(got), want.Message)
			}
		}
	}
}
