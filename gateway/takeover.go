package gateway

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// refillFile marks that this node has taken over its cluster's bucket, and must still have it refilled.
	refillFile = "bucket-in-doubt"
	// refillTimeout keeps a partition that hangs from holding up the others.
	refillTimeout = 10 * time.Minute
)

// refillPage is a position in the verification of a partition.
type refillPage struct {
	Partition  tiers.TopicPartition
	From       tiers.Offset // NoOffset at the end
	Unreadable int          // ranges that could not be repaired
}

// refiller has the leaders of a cluster upload what a bucket lacks after a take-over.
type refiller struct {
	*Node
	verify mesh.Method[refillPage, refillPage]
}

// startRefill answers other nodes' requests, and continues this node's own take-over if it has one.
func (n *Node) startRefill(ctx context.Context) {
	r := &refiller{Node: n}
	r.verify = mesh.Register(n.broker.Mesh(), "bucket.refill", r.verifyPage)
	if _, err := n.d.FS.Stat(n.c.DataDir + "/" + refillFile); !errors.Is(err, fs.ErrNotExist) {
		n.startTask(ctx, "stop refilling the bucket", r.run)
	}
}

func (r *refiller) run(ctx context.Context) {
	log, unreadable := r.d.Log, 0
	log.Info("checking all uploaded segments, because this node took the bucket over")
	pending := broker.PartitionsOf(r.broker.Catalog().Topics()...)
	for retry := pause.Doubling(time.Second, time.Minute); len(pending) > 0; {
		if !retry.Wait(ctx) {
			return
		}
		logAt := log.Warn
		pending = slices.DeleteFunc(pending, func(tp tiers.TopicPartition) bool {
			ranges, err := r.verifyPartition(ctx, tp)
			if err != nil && tiers.KindOf(err) != tiers.UnknownTopicOrPartition {
				logAt("verifying a partition's uploads failed and will be retried", "partition", tp.String(), "err", err)
				logAt = log.Debug
				return false
			}
			unreadable += ranges
			return true
		})
	}
	if err := r.d.FS.Remove(r.c.DataDir + "/" + refillFile); err != nil {
		log.Warn("failed to record the end of the take-over; the next start repeats the check", "err", err)
	}
	if unreadable > 0 {
		log.Error("finished the take-over with missing records; `strandline verify` lists them", "ranges", unreadable)
		return
	}
	log.Info("finished the take-over; the bucket has every uploaded segment")
}

func (r *refiller) verifyPartition(ctx context.Context, tp tiers.TopicPartition) (unreadable int, err error) {
	page := refillPage{Partition: tp}
	for page.From != tiers.NoOffset {
		if page, err = r.verify.Call(ctx, r.broker.LeaderOf(tp), page); err != nil {
			return 0, err
		}
	}
	return page.Unreadable, nil
}

// verifyPage runs on the partition's leader, and returns the next page.
func (r *refiller) verifyPage(ctx context.Context, page refillPage) (refillPage, error) {
	ctx, cancel := context.WithTimeout(ctx, refillTimeout)
	defer cancel()
	o, err := r.broker.Owner(page.Partition.Topic, page.Partition.Partition)
	if err != nil {
		return page, err
	}
	state := r.member.State()
	verified, err := o.Verify(ctx, page.From, false)
	page.From, page.Unreadable = verified.Next, len(o.Damage())
	err = cmp.Or(err, o.View().Err) // an owner that an election has replaced lists no damage
	if err != nil || page.From != tiers.NoOffset || page.Unreadable == 0 {
		return page, err
	}
	for _, id := range o.Identity().Replicas {
		if node := state.Node(id); node != nil && node.Status != cluster.Online {
			return page, tiers.E(tiers.Conflict, "verify", page.Partition.String(),
				"records are missing that the offline node %d may have: start it", id)
		}
	}
	return page, nil
}
