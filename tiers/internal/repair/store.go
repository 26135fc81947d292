package repair

import (
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// storedDamage is an entry of the damage checkpoint. It is only a report: nothing is skipped,
// repaired or given up before the segment has been read again.
type storedDamage struct {
	From    tiers.Offset `json:"from"`
	End     tiers.Offset `json:"end"`
	Tier    string       `json:"tier"`
	Reason  string       `json:"reason"`
	Segment []byte       `json:"segment"`
	At      tiers.Offset `json:"at"`
}

// Save writes the damage checkpoint if the reports have changed.
func (l *Log) Save(disk *local.Log) {
	if !l.unsaved.Swap(false) {
		return
	}
	reports := []storedDamage{}
	for _, d := range l.list() {
		reports = append(reports, storedDamage{d.From, d.End, d.Tier, d.Reason, d.segment[:], d.at})
	}
	if err := disk.SetDamageCheckpoint(reports); err != nil {
		l.log.Warn("failed to save the list of unreadable offset ranges; run `strandline verify --deep` after the next restart to find them again", "err", err)
	}
}

// Load restores the reports of the previous owner. It scans the reported local segments again,
// because the operator may have restored their files. With rescan, it also scans the segments that
// are already in the Log.
func (l *Log) Load(ctx context.Context, disk *local.Log, index *remoteindex.Index, rescan bool) {
	var reports []storedDamage
	if err := disk.DamageCheckpoint(&reports); err != nil {
		l.log.Warn("failed to load the list of unreadable offset ranges; run `strandline verify --deep` to find them again", "err", err)
	}
	if rescan {
		for _, d := range l.list() {
			reports = append(reports, storedDamage{From: d.From, End: d.End, Tier: d.Tier})
		}
	}
	if len(reports) == 0 {
		return
	}
	l.markChanged()
	f, scanned := view.NewFiles(disk.Snapshot()), map[tiers.Offset]bool{}
	defer f.Drop()
	for _, stored := range reports {
		d := Damage{From: stored.From, End: stored.End, Tier: stored.Tier, Reason: stored.Reason, at: stored.At}
		copy(d.segment[:], stored.Segment)
		if row, ok := index.Get(d.segment); ok && row.State == tiers.CopyFinished {
			l.add(d)
		}
		r := localRecords(f, d.From, disk.Lineage())
		if d.Tier != tierLocal || !d.overlaps(r.offsets.From, r.offsets.To) || scanned[r.offsets.From] {
			continue
		}
		scanned[r.offsets.From] = true
		found, _, _ := r.inspect(context.WithoutCancel(ctx)) // an error is part of the damage
		l.SetLocal(r.offsets.From, r.offsets.To, found)
	}
}
