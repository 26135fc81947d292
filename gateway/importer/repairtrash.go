package importer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
)

// trashRepair offers a backup's objects to the node, which alone decides whether its trash needs them.
type trashRepair struct {
	api      *client.Client
	from     remote.Bucket
	topics   []string
	restored []client.RepairedTrash // one for each object
}

// Trash restores what the trash of some topics has lost, or that of all. It returns an entry for each restored object.
func (r *Repair) Trash(ctx context.Context, topics []string) ([]client.RepairedTrash, error) {
	t := &trashRepair{api: r.api, from: r.from.Source, topics: topics}
	err := t.run(ctx)
	if len(t.restored) > 0 {
		// The node reports a loss until it has looked again, which it also does by itself.
		_, _ = r.api.VerifyBucket(ctx, client.VerifyBucket{})
	}
	return t.restored, err
}

func (t *trashRepair) run(ctx context.Context) (failed error) {
	// The node cannot notice every lost manifest, and knows the segments of one only after it is back.
	for o, err := range t.from.List(ctx, remote.ListOptions{Prefix: "trash/"}) {
		if err != nil {
			return err
		}
		err = t.offer(ctx, o.Key)
		if predatesTrashRepair(err) {
			return nil
		}
		failed = errors.Join(failed, err)
	}
	// The segments need no manifest in the backup, whose last round can precede the removal.
	verified, err := t.api.VerifyBucket(ctx, client.VerifyBucket{AllKeys: true})
	if err != nil && !predatesTrashRepair(err) {
		return errors.Join(failed, err)
	}
	for _, l := range verified.Lost {
		selected := slices.Contains(t.topics, l.Topic) || slices.Contains(t.topics, fmt.Sprint(l.Topic, "/", l.Partition))
		if len(t.topics) > 0 && !selected {
			continue
		}
		// A segment's metadata object sorts after its records, but the node needs it to validate those.
		for _, key := range slices.Backward(l.First) {
			if strings.HasPrefix(key, remote.TopicsPrefix) && ctx.Err() == nil {
				failed = errors.Join(failed, t.offer(ctx, key))
			}
		}
	}
	return errors.Join(failed, ctx.Err())
}

// predatesTrashRepair reports whether the node's release lacks the route. The command prints a note about that.
func predatesTrashRepair(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Status == http.StatusNotFound
}

// offer does nothing if the backup lacks the object too.
func (t *trashRepair) offer(ctx context.Context, key string) error {
	body, _, err := t.from.Get(ctx, key, remote.Range{})
	if errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrBadKey) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // it was only read
	got, err := t.api.RepairTrash(ctx, key, body, t.topics...)
	if got.Restored {
		t.restored = append(t.restored, got)
	}
	return err
}
