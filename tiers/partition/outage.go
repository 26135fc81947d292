package partition

import "github.com/strandline-io/strandline/seal"

// During a control database outage (Deps.Outage), the node has no lease and may have been replaced.
// Its reads are then outdated at worst, because they end at the high watermark.
//
// Its writes are safe if every replica has confirmed them. A follower confirms only in the leader's
// epoch, and stops doing so before it serves a newer one, so the next leader has the records. The
// in-sync replicas alone would not be enough: an unclean election could choose another replica, and
// this leader would go on acknowledging records that are then discarded.

func (o *Owner) outage() (reads, writes bool) {
	if o.deps.Outage == nil {
		return false, false
	}
	return o.deps.Outage()
}

// readsSuspended returns an error while the node must not serve committed records or its followers.
func (o *Owner) readsSuspended() error {
	err := o.suspended()
	if err != nil {
		if reads, _ := o.outage(); reads {
			return nil
		}
	}
	return err
}

// appendsSuspended returns an error while the node must not accept or acknowledge a batch.
func (o *Owner) appendsSuspended(all bool, txn *Transaction) error {
	err := o.suspended()
	if err == nil || !all || txn != nil || o.id.Seal.Phase != seal.Classic {
		return err
	}
	if _, writes := o.outage(); writes && o.View().InSync == max(2, len(o.id.Replicas)) {
		return nil
	}
	return err
}
