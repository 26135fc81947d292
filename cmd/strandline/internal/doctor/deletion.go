package doctor

// What makes a bucket keep deleted bytes, or costs requests while the node is idle.

import (
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
)

const versioningAdvice = "deleted segments, write-ahead log (WAL) objects and erased records stay readable and billed " +
	"as noncurrent versions, so an erasure is complete only when those expire. An object-first topic also leaves two " +
	"delete markers per flush, which slow the orphan sweep: let a lifecycle rule remove expired delete markers too"

// heartbeatsPerLease is how often a node with auto_rebuild renews its claim.
const heartbeatsPerLease = 6

// costChecks returns the explanations that apply to the configuration.
func costChecks(c gateway.Config) (checks []Check) {
	if strings.Contains(c.Bucket, "storage.googleapis.com") {
		found := ok("bucket.soft-delete", "Google Cloud Storage keeps deleted objects for 7 days by default, "+
			"and its S3 API does not show that setting")
		found.Advice = "while soft delete is on, deleted segments, write-ahead log (WAL) objects and erased records " +
			"are billed and can be restored; turn it off with `gcloud storage buckets update gs://BUCKET --clear-soft-delete`"
		checks = append(checks, found)
	}
	if c.AutoRebuild && c.ClaimLease > 0 {
		every := c.ClaimLease / heartbeatsPerLease
		writes := int64(30 * 24 * time.Hour / every)
		found := ok("bucket.heartbeat", "auto_rebuild rewrites cluster/claim every %s, which is %d PUTs in 30 days",
			round(every), writes)
		found.Values = map[string]float64{"puts_per_30_days": float64(writes)}
		found.Advice = "with versioning or soft delete, each write is kept as a version, which holds no records; " +
			"a longer claim_lease means fewer writes and a later rebuild"
		checks = append(checks, found)
	}
	return checks
}
