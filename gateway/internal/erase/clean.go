package erase

// The second stage, which removes the copies that consumers do not read.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// bucketCopies is what a request can never remove from a bucket.
const bucketCopies = "old versions, replicas and backups of objects, if the object store keeps them"

// lateUploads is what no listing can show: the store may complete a request whose sender has failed. The object has no
// row, so nothing reads it and the sweep deletes it.
const lateUploads = "an upload that the object store completes after its node has failed or stopped leading, " +
	"until the sweep deletes it within two days"

// lockedCopies names the bucket's Object Lock, if the node may read that setting. bucketCopies covers it otherwise.
func (s *Service) lockedCopies(ctx context.Context) []string {
	if s.o.Settings == nil {
		return nil
	}
	settings, err := s.o.Settings.Settings(ctx)
	if err != nil || settings.Lock == nil {
		return nil
	}
	return []string{"the old versions of the deleted objects: " + settings.Lock.String()}
}

func (j *job) dropAllCaches(ctx context.Context, online []tiers.NodeID) result {
	defer j.log.doing("clearing the commit journals and caches of the nodes")()
	_, errs := j.calls.caches.Scatter(ctx, nodeCalls(online, nil), nodeCall.node)
	return j.log.result(errs...)
}

func nodeCalls(nodes []tiers.NodeID, objects []string) (out []nodeCall) {
	for _, id := range nodes {
		out = append(out, nodeCall{id, objects})
	}
	return out
}

// dropAllFiles cleans the disks. A leader comes before the other nodes, because they copy its files.
func (j *job) dropAllFiles(ctx context.Context, t control.Topic, online []tiers.NodeID) result {
	defer j.log.doing("removing old segments from the disks")()
	j.part.Status.Remaining = nil
	if j.o.Bucket {
		j.part.Status.Remaining = []string{bucketCopies, lateUploads}
	}
	worst := removed
	leaders := j.part.targets(t)
	uploads := make([]tiers.Offset, len(leaders))
	checked := func(x target, d onDisk, err error) bool {
		uploads[x.Partition.Index] = max(uploads[x.Partition.Index], d.Upload)
		if st := &j.part.Status; len(d.Saved) > 0 && len(st.Remaining) < maxReasons {
			saved := fmt.Sprintf("%s that recovery saved on node %d, such as %s",
				human.Count(len(d.Saved), "file"), x.Node, d.Saved[0])
			if !slices.Contains(st.Remaining, saved) {
				st.Remaining = append(st.Remaining, saved)
			}
		}
		if err != nil {
			worst = max(worst, j.log.result(fmt.Errorf("node %d: %w", x.Node, err)))
		}
		return err == nil
	}
	for i, x := range leaders {
		epoch, known := j.checkedIn[x.Partition.Index]
		if !known {
			epoch = tiers.NoEpoch
		}
		leaders[i].CheckedIn = &epoch
	}
	var cleaned, others []target
	disks, errs := j.calls.leader.Scatter(ctx, leaders, target.leader)
	for i, x := range leaders {
		if !checked(x, disks[i], errs[i]) {
			continue
		}
		if disks[i].ServesErased || disks[i].tip.differs(j.part.Bounds[i].rewrittenTip()) { // after an election
			j.part.Status.Partitions[i].Rewritten = false
			worst = j.log.result(waiting("%s/%d has changed and is rewritten again", t.Name, i))
			continue
		}
		if now := disks[i].LeaderEpoch; now != nil && *now != *x.CheckedIn {
			j.searchBucketAgain(x.Partition.Index, *now)
		}
		x.LogStart, x.End = disks[i].LogStart, disks[i].End
		cleaned = append(cleaned, x)
		for _, x.Node = range online {
			if x.Replica = slices.Contains(t.Partitions[i].Replicas, x.Node); x.Node != leaders[i].Node {
				others = append(others, x)
			}
		}
	}
	for unconfirmed := slices.Concat(cleaned, others); len(unconfirmed) > 0; others = unconfirmed {
		replicas, errs := j.calls.follower.Scatter(ctx, others, target.leader)
		for i, x := range others {
			if checked(x, replicas[i], errs[i]) && replicas[i].follows(disks[x.Partition.Index]) {
				worst = max(worst, j.log.result(waiting("%s/%d has a new leader", t.Name, x.Partition.Index)))
			}
		}
		if worst != removed {
			break
		}
		var err error
		unconfirmed, err = j.trimmedSince(ctx, unconfirmed)
		worst = j.log.result(err)
	}
	for i := range leaders {
		leaders[i].End = uploads[i]
	}
	return max(worst, j.upload(ctx, slices.DeleteFunc(leaders, func(x target) bool { return x.End == 0 })))
}

// trimmedSince returns the replicas whose log start has risen, with the new one. They must be checked again, because a
// trim or an expiry during a check can delete the rewrite that would have shown a local segment as outdated.
func (j *job) trimmedSince(ctx context.Context, targets []target) (trimmed []target, _ error) {
	if err := j.o.Broker.Refresh(ctx); err != nil {
		return nil, err
	}
	for _, x := range targets {
		t, ok := j.o.Broker.Catalog().TopicByID(x.Partition.Topic)
		if !ok || !x.Replica || x.LogStart >= x.End {
			continue
		}
		if row := t.Partitions[x.Partition.Index]; row.LogStart > x.LogStart {
			x.LogStart = row.LogStart
			trimmed = append(trimmed, x)
		}
	}
	return trimmed, nil
}

// searchBucketAgain notes that a partition's log is rewritten or checked in a leader epoch. The segments that were
// uploaded or replaced since the last search may have become trash or leftovers (ERASE-C7).
func (j *job) searchBucketAgain(index int32, epoch tiers.LeaderEpoch) {
	j.checkedIn[index] = epoch
	delete(j.objectsGone, index)
	j.inFlightAt, j.trashStage = time.Time{}, trashUnread
}

// searchBucketAfterReturns repeats the search for objects once the nodes that were offline have cleaned their disks. A
// paused leader can finish an upload when it resumes (ERASE-C3).
func (j *job) searchBucketAfterReturns(anyOffline bool, files result) {
	switch {
	case anyOffline:
		j.awaitsNodes = true
	case j.awaitsNodes && files == removed:
		j.awaitsNodes = false
		clear(j.objectsGone)
	}
}

// upload makes the leaders upload the offsets below the targets' ends.
func (j *job) upload(ctx context.Context, targets []target) result {
	defer j.log.doing("uploading the segments of " + human.Count(len(targets), "partition"))()
	_, errs := j.calls.upload.Scatter(ctx, targets, target.leader)
	return j.log.result(errs...)
}

func (j *job) dropAllObjects(ctx context.Context, t control.Topic) result {
	defer j.log.doing("searching the bucket for old segments")()
	targets := slices.DeleteFunc(j.part.targets(t), func(x target) bool { return j.objectsGone[x.Partition.Index] })
	_, errs := j.calls.objects.Scatter(ctx, targets, target.leader)
	for i, x := range targets {
		j.objectsGone[x.Partition.Index] = errs[i] == nil
	}
	return j.log.result(errs...)
}
