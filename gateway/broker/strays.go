package broker

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
)

// strayLoop reports the files that replicas have saved before a truncation. A replica repairs itself
// without an operator, but the files may hold the only copy of a record, so they are not deleted.
func (h *host) strayLoop(ctx context.Context) {
	h.reportStrays(ctx)
	pause.Every(ctx, time.Hour, h.reportStrays)
}

func (h *host) reportStrays(ctx context.Context) {
	var files, size int64
	var first string
	for _, s := range h.catalog.Load().slots() {
		if !s.onDisk.Load() || ctx.Err() != nil {
			continue
		}
		dir := fmt.Sprintf("%s/h%d", PartitionDir(h.o.DataDir, s.identity.ID), s.identity.Gen)
		entries, _ := h.o.FS.ReadDir(dir) // the partition reports disk errors
		for _, e := range entries {
			if !strings.HasSuffix(e.Name(), ".stray") {
				continue
			}
			if info, err := e.Info(); err == nil {
				files, size, first = files+1, size+info.Size(), cmp.Or(first, dir+"/"+e.Name())
			}
		}
	}
	if files > 0 {
		h.o.Log.Warn("log files that were set aside as .stray use disk space and are never deleted automatically; delete them once the replicas are in sync", "files", files, "bytes", size, "first_file", first)
	}
}
