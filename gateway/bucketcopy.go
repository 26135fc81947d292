package gateway

import (
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// locationFile holds the stale.Location of the bucket that a single node last used.
const locationFile = "bucket-location"

// lastLocation returns "" if the location is unknown, as after an upgrade or a rebuild.
func (n *Node) lastLocation() string {
	raw, _ := fsys.ReadFile(n.d.FS, n.c.DataDir+"/"+locationFile)
	return string(raw)
}

func (n *Node) bucketMoved() bool {
	last := n.lastLocation()
	return last != "" && last != stale.Location(n.bucket)
}

func (n *Node) recordLocation() {
	here := stale.Location(n.bucket)
	if n.lastLocation() == here {
		return
	}
	if err := fsys.WriteFileAtomic(n.d.FS, n.c.DataDir+"/"+locationFile, []byte(here), 0o600); err != nil {
		n.d.Log.Warn("failed to record the bucket's location; the next start retries", "err", err)
	}
}
