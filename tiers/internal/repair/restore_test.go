package repair

import (
	"bytes"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The follower has the beginning of a lost merged segment, and the leader has its end. Only the checksum shows that
// they have its records, because the topic may have been compacted before.
func TestTwoDisksTogetherRestoreAMergedSegment(t *testing.T) {
	first, second := data(0, noProducer, "new"), data(1, noProducer, "last")
	for name, test := range map[string]struct {
		onFollower, want []byte
		damaged          int
	}{
		"same records":    {onFollower: first, want: slices.Concat(first, second)},
		"outdated record": {onFollower: data(0, noProducer, "old"), damaged: 1},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, leader, follower := t.Context(), newHost(t, 1, second), newHost(t, 0, test.onFollower)
			leader.put(ctx, tiers.RemoteSegment{End: 2, Generation: 1}, first, second)
			row := slices.Collect(leader.index.All())[0]
			must(leader.bucket.Delete(ctx, remote.SegmentKey(row), remote.MetaKey(row)))
			clear(leader.uploaded)

			p := &Pass{
				Uploader: leader, Latest: leader.view, Damage: NewLog(hclog.NewNullLogger()), NewID: leader.newID,
				Replicas: []Source{follower.disk()}, Cache: remote.NewCache(leader.bucket, remote.CacheOptions{}),
			}
			must(p.RepairSegment(ctx, row, false))
			if got := leader.uploaded[0]; !bytes.Equal(got, test.want) {
				t.Errorf("the repair uploaded %q, want %q", got, test.want)
			}
			if got := p.damage(); len(got) != test.damaged {
				t.Errorf("the damage is %+v, want %d ranges", got, test.damaged)
			}
		})
	}
}
