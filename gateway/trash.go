package gateway

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/internal/undo"
)

func (n *Node) openTrash(documents control.DocumentStore, settings *topicconfig.Table) {
	n.trash = trash.New(trash.Options{
		Bucket: n.cache.Bucket(), Store: n.store, Documents: control.DocumentWriter{Store: documents, Session: n.session},
		Format: n.format, Settings: settings, Now: n.d.Now, Clock: n.clock, Log: n.d.Log.Named("trash"),
		DiskLow: n.diskLow,
	})
}

func (n *Node) diskLow() bool {
	room := n.disk.Room()
	return room.Full != nil || room.Total > 0 && room.Free < room.Floor+room.Floor/4
}

// openUndo starts the restores and the expiry of the trash, if the node has one.
func (n *Node) openUndo(ctx context.Context) error {
	if n.trash == nil {
		return nil
	}
	o := undo.Options{
		Broker: n.broker, Groups: n.groups, Bin: n.trash, Erasing: n.erase.CheckRestore, Log: n.d.Log.Named("trash"),
		Staged: n.transactions.Staged,
	}
	if n.transactions != nil {
		o.WhileDrained = n.transactions.WhileDrained
	}
	n.restores = undo.New(o)
	n.startDuty(ctx, "stop the restores", n.restores.Run)
	if n.bucketOnDisk() {
		n.startTask(ctx, "stop watching the trash", n.restores.Relieve)
	}
	return nil
}
