package partition

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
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

// saveDamage writes the damage checkpoint if the reports have changed.
func (s *state) saveDamage() {
	if s.handedOff || !s.damage.unsaved.Swap(false) {
		return
	}
	reports := []storedDamage{}
	for _, d := range s.damage.list() {
		reports = append(reports, storedDamage{d.From, d.End, d.Tier, d.Reason, d.segment[:], d.at})
	}
	if err := s.local.SetDamageCheckpoint(reports); err != nil {
		s.log.Warn("failed to save the list of unreadable offset ranges; run `strandline verify --deep` after the next restart to find them again", "err", err)
	}
}

// loadDamage restores the reports of the previous owner. It scans the reported local segments again,
// because the operator may have restored their files.
func (s *state) loadDamage(ctx context.Context) {
	var reports []storedDamage
	if err := s.local.DamageCheckpoint(&reports); err != nil {
		s.log.Warn("failed to load the list of unreadable offset ranges; run `strandline verify --deep` to find them again", "err", err)
	}
	if !s.id.alone() { // Incomplete needs a scan of what recovery has found
		for _, d := range s.damage.list() {
			reports = append(reports, storedDamage{From: d.From, End: d.End, Tier: d.Tier})
		}
	}
	if len(reports) == 0 {
		return
	}
	s.damage.markChanged()
	f, scanned := newFiles(s.local.Snapshot()), map[tiers.Offset]bool{}
	defer f.drop()
	for _, stored := range reports {
		d := Damage{From: stored.From, End: stored.End, Tier: stored.Tier, Reason: stored.Reason, at: stored.At}
		copy(d.segment[:], stored.Segment)
		if row, ok := s.index.Get(d.segment); ok && row.State == tiers.CopyFinished {
			s.damage.add(d)
		}
		r := localRecords(f, d.From, s.local.Lineage())
		if d.Tier != tierLocal || !d.overlaps(r.offsets.From, r.offsets.To) || scanned[r.offsets.From] {
			continue
		}
		scanned[r.offsets.From] = true
		found, _, _ := r.inspect(context.WithoutCancel(ctx)) // an error is part of the damage
		s.damage.setLocal(r.offsets.From, r.offsets.To, found)
	}
}
