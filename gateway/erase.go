package gateway

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/tiers"
)

// openErase starts the service of erase requests, if the control database can store them.
func (n *Node) openErase(ctx context.Context) error {
	documents, ok := n.store.(control.DocumentStore)
	if !ok {
		return nil
	}
	scratch := n.c.DataDir + "/" + policiesSubdir + "/scratch"
	if _, err := n.d.FS.Stat(scratch); err == nil { // a crash may have left hashes of erased keys
		if err := n.d.FS.RemoveAll(scratch); err != nil {
			return err
		}
	}
	n.erase = erase.New(erase.Options{
		Broker: n.broker, Documents: control.DocumentWriter{Store: documents, Session: n.session}, Sets: n.dataSets,
		FS: n.d.FS, DataDir: n.c.DataDir, Disk: n.disk, Bucket: n.bucket != nil, Settings: n.bucketSetup,
		Prune: n.pruneCaches, Registry: n.schemas, Log: n.d.Log.Named("erase"), ScratchDir: scratch, Trash: n.trash,
	})
	n.startDuty(ctx, "stop the erase requests", n.erase.Run)
	return nil
}

// pruneCaches removes the deleted segments from the memory cache and the disk cache.
func (n *Node) pruneCaches(ctx context.Context) error {
	list := func(report func(tiers.SegmentID)) error { return n.listSegments(ctx, report) }
	if n.cache == nil {
		return nil
	}
	if err := n.cache.Prune(list); err != nil || n.spool == nil {
		return err
	}
	return n.spool.Purge(ctx, list)
}
