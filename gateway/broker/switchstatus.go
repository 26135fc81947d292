package broker

import (
	"fmt"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// SwitchProgress is the state of one partition's switch.
type SwitchProgress struct {
	control.Partition
	View *partition.View // nil unless the partition is open on this node

	// Cause describes what the partition is waiting for, and Remedy what the operator can do.
	// Remedy is empty while the partition makes progress by itself.
	Cause, Remedy string
}

// SwitchStatus returns the state of the switch for each partition of a topic.
func (b *Broker) SwitchStatus(topic string) ([]SwitchProgress, error) {
	e, ok := b.Catalog().byName[topic]
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "describe switch", topic, "there is no such topic")
	}
	out := make([]SwitchProgress, len(e.slots))
	paused := b.settings.Config(e.topic.Configs).Retention.CopyPaused
	for i, s := range e.slots {
		p, st := &out[i], s.state.Load()
		if p.Partition = e.topic.Partitions[i]; st.owner != nil {
			p.View = st.owner.View()
		}
		if p.Seal.Phase != seal.Classic {
			p.Cause, p.Remedy = b.switcher.diagnose(topic, *p, st, paused)
		}
		if cause, remedy := s.prefix.Load().diagnose(); cause != "" && p.Seal.Phase == seal.Phase1 && st.owner != nil {
			p.Cause, p.Remedy = cause, remedy
		}
	}
	return out, nil
}

func (sw *switcher) diagnose(topic string, p SwitchProgress, st *slotState, uploadsPaused bool) (cause, remedy string) {
	const checkBucket = "restore access to the object store; the operation is retried automatically"
	override := map[seal.Phase]string{
		seal.Pending: ", or run `strandline topic switch " + topic + " --abort`",
		seal.Phase1:  fmt.Sprintf(", or run `strandline topic switch %s --force-phase2 --partition %d`", topic, p.Index),
	}[p.Seal.Phase]
	if p.Seal.Phase == seal.Phase1 && len(p.Replicas) > 1 {
		override += " against another replica's node, which keeps the records that it has"
	}
	switch v, unpublished := p.View, sw.updates.publishing.Load(); {
	case p.Placement.Rebuilt:
		return "the partition awaits its replicas after a recovery or a rollback", "follow `strandline status`"
	case sw.offline(p.Leader):
		return fmt.Sprintf("the leader, node %d, is offline", p.Leader), "restart that node" + override
	case st.offline:
		return st.err.Error(), "remove the cause and run `strandline topic reopen " + topic + "`" + override
	case p.Leader != sw.o.Node.ID:
		return "", ""
	case v == nil:
		return "the partition is being opened", ""
	case v.Err != nil:
		return v.Err.Error(), ""
	case !p.Seal.Switching() && v.WAL.Err != nil:
		return v.WAL.Err.Error(), "check the disk and the object store; the operation is retried automatically"
	case !p.Seal.Switching():
		return "", ""
	case unpublished != nil:
		return unpublished.Error(), checkBucket
	case p.Seal.Phase == seal.Pending && v.HighWatermark < v.LogEnd:
		return fmt.Sprintf("offsets [%d,%d) are not on all of the in-sync replicas %v", v.HighWatermark, v.LogEnd, p.InSync), "wait until the replicas catch up or leave the in-sync set" + override
	case p.Seal.Phase == seal.Pending || v.RemoteEnd >= p.Seal.Offset:
		return "the next phase of the switch is being committed", ""
	case uploadsPaused:
		return "uploads are paused", "set remote.log.copy.disable=false"
	case v.Copying != nil:
		return "uploads are failing: " + v.Copying.Err.Error(), checkBucket
	case v.RemoteEnd < v.LocalLogStart:
		return fmt.Sprintf("offset %d is neither on local disk nor in the bucket", v.RemoteEnd), "restore the missing objects" + override
	default:
		return fmt.Sprintf("uploading offsets [%d,%d)", v.RemoteEnd, p.Seal.Offset), ""
	}
}
