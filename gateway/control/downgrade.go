package control

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Release 0.1.0 ignores unknown fields and skips objects with unknown flags, so its rebuild
// would restore an object-first topic as a classic one, without the records in the WAL. It does,
// however, apply every change of the newest generation and then validate the result. The downgrade
// guard is such a change. It holds an invalid topic, whose name appears in that release's error.
// Later releases skip the guard and stop at formats that they do not know.
const (
	guardGeneration = 9_999_999_999
	guardMessage    = "THIS BUCKET NEEDS A NEWER STRANDLINE RELEASE"
)

// GuardDowngrade makes release 0.1.0 fail to rebuild from the bucket. It must succeed before the
// bucket receives anything that this release would misread.
func (j *Journal) GuardDowngrade(ctx context.Context) error {
	if j.guarded.Load() {
		return nil
	}
	raw, err := encodeChanges([]Change{{Rev: 1, Topic: Topic{ID: tiers.TopicID{15: 2}, Name: guardMessage, Rev: 1}}})
	if err != nil {
		return err
	}
	if _, err := j.bucket.Put(ctx, changeKey(1, guardGeneration), remote.BytesBody(raw), remote.PutOptions{}); err != nil {
		return claimError("write downgrade guard", j.bucket, err)
	}
	j.guarded.Store(true)
	return nil
}

// guardTopics writes the downgrade guard if one of the topics needs it.
func (j *Journal) guardTopics(ctx context.Context, topics ...Topic) error {
	if slices.ContainsFunc(topics, Topic.UsesSeal) {
		return j.GuardDowngrade(ctx)
	}
	return nil
}
