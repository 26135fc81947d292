package stale

import (
	"github.com/strandline-io/strandline/tiers"
)

const diverged = "%s has run on an older backup or copy than %s, or has been restored with one, so the two may have " +
	"different records at the same offsets. To keep its history, use the bucket on which it last ran, or recover from " +
	"a backup of that. To keep the other history, "

// Diverged returns the refusal of a data directory that has left the history of a bucket. next is what the operator
// does after moving the directory away.
func Diverged(op, dir, bucket, next string) error {
	return tiers.E(tiers.Conflict, op, "", diverged+"move the directory away, which may have the only copy of its "+
		"records, and %s. To use both regardless, which is safe only if no offset was assigned twice, delete the "+
		"directory's file claim-history",
		"the data directory "+dir, bucket, next)
}

// DivergedDatabase is Diverged for the control database of a cluster.
func DivergedDatabase(op, bucket, next string) error {
	return tiers.E(tiers.Conflict, op, "", diverged+"move the data directory of every node away, which may have the "+
		"only copy of its records, and %s", "the control database", bucket, next)
}
