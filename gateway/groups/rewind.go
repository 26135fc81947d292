package groups

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// Rewind replaces a committed offset whose record is lost, unless the group has committed another one than from. It
// keeps the commit's metadata, and works while the group has members.
func (c *Coordinator) Rewind(ctx context.Context, group string, from tiers.Offset, to Commit) (moved bool, _ error) {
	committed, err := c.Fetch(ctx, group)
	was, ok := committed[tiers.TopicPartition{Topic: to.Topic, Partition: to.Index}]
	if err != nil || !ok || was.Offset != from {
		return false, err
	}
	to.Metadata = was.Metadata
	err = cmp.Or(c.storeAs(ctx, group, committer{generation: NoGeneration, despiteMembers: true}, []Commit{to})...)
	return err == nil, err
}
