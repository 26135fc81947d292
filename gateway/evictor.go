package gateway

import (
	"context"
	"math"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/evictor"
)

// startEvictor starts to keep space free on the disk.
func (n *Node) startEvictor(ctx context.Context) error {
	o := evictor.Options{
		Broker: n.broker, Disk: n.disk, Gate: n.space, Evict: n.c.DiskEvict, Bucket: n.bucket != nil,
		Log: n.d.Log.Named("disk"), Registerer: n.d.Registry, SameDisk: n.bucketOnDisk(),
	}
	if n.spool != nil && n.c.CacheDir == "" { // another directory may be on another disk
		o.Expendable = n.spool.Bytes
	}
	n.evictor = evictor.New(o)
	n.startTask(ctx, "stop freeing disk space", n.evictor.Run)
	return nil
}

// bucketOnDisk reports whether the bucket is a directory on the disk that has the logs.
func (n *Node) bucketOnDisk() bool {
	path, isDir := strings.CutPrefix(n.c.Bucket, "dir:")
	return isDir && evictor.SameDevice(path, n.c.DataDir)
}

// segmentFilesFor returns how many files the logs may open under an open file limit. What the
// connections leave also covers the control database and the bucket.
func segmentFilesFor(files uint64, maxConnections int64) int {
	half := int64(connectionsFor(files))
	rest := int64(min(files, math.MaxInt32)) - min(maxConnections, half)
	return int(max(rest-min(rest/4, 500), 1))
}
