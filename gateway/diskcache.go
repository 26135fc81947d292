package gateway

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/diskcache"
)

// startEvictor starts to keep space free on the disk.
func (n *Node) startEvictor(ctx context.Context) error {
	o := diskcache.Options{
		Broker: n.broker, Disk: n.disk, Gate: n.space, Evict: n.c.DiskEvict,
		Log: n.d.Log.Named("disk"), Registerer: n.d.Registry,
	}
	if n.spool != nil && n.c.CacheDir == "" { // another directory may be on another disk
		o.Expendable = n.spool.Bytes
	}
	n.startTask(ctx, "stop freeing disk space", diskcache.New(o).Run)
	return nil
}

// segmentFilesFor returns how many files the logs may open under an open file limit. Connections
// may use half of it, and the rest also covers the control database and the bucket.
func segmentFilesFor(files uint64) int {
	half := connectionsFor(files)
	return half - min(half/4, 500)
}
