package cleaner

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/tiers"
)

// Examined describes a segment of an uncompacted topic in which a pass had nothing to change. Compacted
// topics have none, because dropping a survivor would expose an older value in a skipped segment.
type Examined struct {
	Until   int64 `json:"until"` // the earliest time at which a verdict can change, or Never
	Records int64 `json:"records"`
}

// fingerprint identifies the content of a unit. A rewrite changes its size or its rows, and records that
// are written after a truncation have another leader epoch.
func (u *Unit) fingerprint(lineage tiers.Lineage) uint64 {
	text := fmt.Appendln(nil, u.Base, u.End, u.Size, u.MaxTimestamp, lineage.EpochFor(u.End-1))
	for _, row := range u.rows {
		text = append(text, row.ID.Hex()...)
	}
	return xxhash.Sum64(text)
}

// skipUnchanged marks the segments that the pass need not read, and returns the start of the first other one.
func (p *Pass) skipUnchanged(log *Log) tiers.Offset {
	if len(p.Examined) == 0 || p.Shadow != nil {
		return 0
	}
	first := log.End()
	for i := range log.Segments {
		if known := p.Examined[p.units[i].fingerprint(log.Lineage)]; log.Now < known.Until {
			log.Segments[i].unchanged = &known
		} else {
			first = min(first, log.Segments[i].Base)
		}
	}
	return first
}

// skip counts a segment without reading it.
func (d *decider) skip(known Examined) {
	d.current.unread, d.current.examined = true, known
	d.Records[Ordinary] += known.Records
	d.Undeferred[Ordinary] += known.Records
	d.limit.addUnchanged(known.Records)
}

// remember replaces p.Examined with the segments of a round that later passes can skip.
func (p *Pass) remember(r *Round) {
	p.Examined = map[uint64]Examined{}
	for i := range r.marks {
		if m := &r.marks[i]; r.log.Uncompacted && !m.changed() && m.examined.Until > r.log.Now {
			p.Examined[p.units[i].fingerprint(r.log.Lineage)] = m.examined
		}
	}
}
