package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers/local"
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
		// The partition reports disk errors.
		saved, _ := local.SavedFiles(h.o.FS, PartitionDir(h.o.DataDir, s.identity.ID), s.identity.Gen)
		for _, file := range saved {
			if info, err := h.o.FS.Stat(file); err == nil {
				files, size, first = files+1, size+info.Size(), cmp.Or(first, file)
			}
		}
	}
	if files > 0 {
		h.o.Log.Warn("log files that were saved as .stray or .damaged use disk space and are never deleted "+
			"automatically; delete them once `strandline verify --deep` passes",
			"files", files, "bytes", size, "first_file", first)
	}
}
