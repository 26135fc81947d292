package stale

import (
	"fmt"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// divergence begins the refusal of a store, up to the steps that keep the bucket's history. order is Diverged or
// Forgotten. override is the way to use both in the latter case.
func divergence(order compare.Order, store, bucket, override string) string {
	why := fmt.Sprintf("%s has run on an older backup or copy than %s, or has been restored with one, so", store, bucket)
	if order == compare.Forgotten {
		why = fmt.Sprintf("the recorded starts do not show whether %s and %s have the same history. If no node has "+
			"ever started on an older backup or copy, or on stores that were restored together, as from a snapshot, "+
			"%s. Otherwise", store, bucket, override)
	}
	return fmt.Sprintf("%s the two may have different records at the same offsets. To keep the history of %s, use the "+
		"bucket on which it last ran, or recover from a recent backup of that. To keep the other history, ", why, store)
}

// Diverged returns the refusal of a data directory that has left the history of a bucket, or may have. next is what
// the operator does after moving the directory away.
func Diverged(op string, order compare.Order, dir, bucket, next string) error {
	const override = "delete the directory's file claim-history"
	if order == compare.Diverged {
		next += ". To use both, which is safe only if the directory has every record of the other history, " + override
	}
	return tiers.E(tiers.Conflict, op, "", "%smove the directory away, which may have the only copy of its records, "+
		"and %s", divergence(order, "the data directory "+dir, bucket, override+", and try again"), next)
}

// DivergedDatabase is Diverged for the control database of a cluster.
func DivergedDatabase(op string, order compare.Order, bucket, next string) error {
	const override = "delete the file claim-history in the data directory of every node, and repeat this command on " +
		"one of those nodes"
	return tiers.E(tiers.Conflict, op, "", "%smove the data directory of every node away, which may have the only "+
		"copy of its records, and %s", divergence(order, "the control database", bucket, override), next)
}
