package stale

import (
	"fmt"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// divergence begins the refusal of a store. order is Diverged or Forgotten.
func divergence(order compare.Order, store, bucket string) string {
	why := "%s has run on an older backup or copy than %s, or has been restored with one"
	if order == compare.Forgotten {
		why = "%s and %s remember no start that shows them to have one history, as after a crash loop"
	}
	return fmt.Sprintf(why+", so the two may have different records at the same offsets. To keep the history of the "+
		"former, use the bucket on which it last ran, or recover from a recent backup of that. To keep the other "+
		"history, ", store, bucket)
}

const regardless = "To use both regardless, which is safe only if no offset was assigned twice, "

// Diverged returns the refusal of a data directory that has left the history of a bucket, or may have. next is what
// the operator does after moving the directory away.
func Diverged(op string, order compare.Order, dir, bucket, next string) error {
	return tiers.E(tiers.Conflict, op, "", "%smove the directory away, which may have the only copy of its records, "+
		"and %s. "+regardless+"delete the directory's file claim-history",
		divergence(order, "the data directory "+dir, bucket), next)
}

// DivergedDatabase is Diverged for the control database of a cluster.
func DivergedDatabase(op string, order compare.Order, bucket, next string) error {
	if order == compare.Forgotten {
		next += ". " + regardless + "delete the file claim-history in the data directory of every node, and repeat " +
			"this command on one of those nodes"
	}
	return tiers.E(tiers.Conflict, op, "", "%smove the data directory of every node away, which may have the only "+
		"copy of its records, and %s", divergence(order, "the control database", bucket), next)
}
