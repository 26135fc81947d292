package rebuild

// A purge that the metadata lacks is repeated if newer records show it. Otherwise the purged records would return in
// their place.

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// followPurge moves a partition to the newest history with a complete segment or a local log. A purge starts a leader
// epoch, so only records from after the known epoch can show one. If the bucket has run on without the log, its
// history may have continued instead, and a purge would delete acknowledged records.
func (r *run) followPurge(t *control.Topic, p *control.Partition, found []*finding) {
	gen, known := p.Gen, p.Epoch
	for _, f := range found {
		if f.valid && f.segment.CopierEpoch > p.Epoch {
			gen, known = max(gen, f.segment.Gen), max(known, f.segment.CopierEpoch)
		}
	}
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	log := r.opts.Disk.Logs[id]
	if log.Epoch == tiers.NoEpoch { // it has had no record since the purge
		log.Epoch = known + 1
	}
	switch {
	case p.Gen == 0:
		return
	case log.History > gen && log.Epoch > known && r.opts.DiskSawAllStarts:
		r.repeatPurge(t, p, log.History, "its log on this machine has")
		r.report.Note("the node deletes the bucket's records of %s/%d from before that purge, with no undo", t.Name, p.Index)
		p.Epoch = log.Epoch
		p.Seal, _ = p.Seal.AfterPurge(log.Epoch) // all object-first records have one epoch; a pending switch stays so
		return
	case log.History > gen:
		r.report.purgedLogs = append(r.report.purgedLogs, id)
	case r.opts.NodeLogs[id].History > gen:
		r.report.Note("%s/%d has a later purge on this machine's disk; %s", t.Name, p.Index, r.outlookOfPurge())
	}
	if gen > p.Gen {
		r.repeatPurge(t, p, gen, "its segments have")
		p.Seal = seal.State{} // the commit log would name an object-first history
	}
}

// outlookOfPurge says what a cluster's nodes will do with a purge that only their disks show.
func (r *run) outlookOfPurge() string {
	const undone = "the purged records return, and the nodes set their logs aside"
	switch {
	case r.opts.Recovering:
		return "any offsets that are reported for it precede that purge, and no longer apply if a node repeats it"
	case r.opts.DryRun:
		return undone + ", unless you use `strandline recover` instead"
	}
	return undone + "; `strandline status` then shows how to import the later records"
}

func (r *run) repeatPurge(t *control.Topic, p *control.Partition, gen tiers.HistoryGen, evidence string) {
	r.report.doubt(OutdatedMetadata, "the metadata lacks a purge of %s-%d", t.Name, p.Index)
	r.report.Note("%s/%d was purged after the last metadata backup: %s history generation %d, "+
		"but the metadata journal has %d", t.Name, p.Index, evidence, gen, p.Gen)
	p.Gen, p.LogStart, p.FirstEpoch = gen, 0, p.Epoch+1
	if r.report.purges == nil {
		r.report.purges = map[tiers.PartitionID]tiers.HistoryGen{}
	}
	r.report.purges[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = gen
}

// RepeatedPurge returns the history to which the rebuild has moved a partition despite the metadata, or 0.
func (r *Report) RepeatedPurge(id tiers.PartitionID) tiers.HistoryGen { return r.purges[id] }

// PurgedLogs returns the logs of a single node whose purge the rebuild has not repeated.
func (r *Report) PurgedLogs() []tiers.PartitionID { return r.purgedLogs }
