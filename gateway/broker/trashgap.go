package broker

import (
	"fmt"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// TrashGap is the offsets [Start,End) that a trim or a purge may delete without putting them into the trash,
// although it asks for no consent. The zero value means that there are none.
type TrashGap struct {
	Start, End tiers.Offset
	Cause      string
}

// TrashGapError is the cause of a trim's refusal to exceed Trim.AcceptGap.
type TrashGapError struct {
	Gap TrashGap // covers all that the trash would have lacked
}

func (e TrashGapError) Error() string {
	return fmt.Sprintf("the trash would lack offsets [%d,%d), which is more than the request accepts, because they "+
		"are not uploaded and %s", e.Gap.Start, e.Gap.End, e.Gap.Cause)
}

// trashGap returns the gap of a removal below end. marks and diskShort must come from the partition's leader.
func (b *Broker) trashGap(t control.Topic, marks tiers.Watermarks, diskShort bool, end tiers.Offset) TrashGap {
	gap := TrashGap{Start: max(marks.LogStart, marks.RemoteEnd), End: end}
	switch {
	case gap.Start >= gap.End || b.o.Trash.Keep(t) == 0:
		return TrashGap{}
	case !b.o.Trash.Promises(t):
		gap.Cause = "uploads are paused"
	case diskShort: // closing a segment takes space, and so does recording its upload on a single node
		gap.Cause = "the leader's disk is full or nearly full"
	default:
		return TrashGap{}
	}
	return gap
}

// diskShort reports whether a write may fail for lack of space. It measures the disk anew, because the last check
// can be a second old.
func (b *Broker) diskShort() bool {
	room := b.o.Disk.Room()
	if free, total, err := b.o.FS.Free(b.o.DataDir); err == nil {
		room.Free, room.Total = free, total
	}
	return room.Full != nil || room.Total > 0 && room.Free <= room.Resume()
}
