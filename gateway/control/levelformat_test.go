package control

import (
	"bytes"
	"context"
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

// RaiseBucketLevel raises the level of a claim's bucket, even to one that this release does not support.
func RaiseBucketLevel(ctx context.Context, c *Claim, to format.Level) error {
	return bucketMark{&Journal{bucket: c.bucket}, c}.RaiseFormatLevel(ctx, to)
}

func TestGoldenLevelObjects(t *testing.T) {
	guard, err := encodeLevelGuard(format.SnapshotParts)
	if err != nil || !bytes.Equal(guard, golden(t, "level-guard-v1", guard)) {
		t.Errorf("guard: %q, %v", guard, err)
	}
	raw, err := kindClaim.seal([]byte(`{"cluster":"c","generation":3,"format_level":2}`), false)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeClaim(golden(t, "claim-level-v1", withLevelFlag(raw))); err != nil || got.FormatLevel != 2 {
		t.Errorf("claim: %+v, %v", got, err)
	}
}
