package local

// The last batch of a closed segment ends where the next segment starts; compaction keeps an empty
// batch for that purpose. Intended exceptions are listed in the integrity checkpoint. Any other gap
// means that a file was removed or truncated, and reading it fails.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// integrity is the content of the integrity checkpoint.
type integrity struct {
	ValidatedFrom tiers.Offset      `json:"validated_from"`
	Skipped       [][2]tiers.Offset `json:"skipped,omitempty"` // half-open ranges
	// Swapped has the Segment.SwappedCRC of the segments that Swap installed, by base offset.
	Swapped map[tiers.Offset]uint32 `json:"swapped,omitempty"`
	// Evicted is the text of a leader epoch checkpoint for the offsets below EvictedEnd; see EvictedEpoch.
	Evicted    string       `json:"earlier_epochs,omitempty"`
	EvictedEnd tiers.Offset `json:"earlier_end,omitempty"`

	Times   evictedTimes  `json:"earlier_times,omitzero"`
	Trimmed trimmedEpochs `json:"trimmed,omitzero"`

	Forgotten tiers.Offset `json:"forgotten,omitempty"` // see Log.ForgottenBelow
}

// skip returns the first offset from o on that was not skipped on purpose.
func (in integrity) skip(o tiers.Offset) tiers.Offset {
	for {
		i := slices.IndexFunc(in.Skipped, func(r [2]tiers.Offset) bool { return r[0] <= o && o < r[1] })
		if i < 0 {
			return o
		}
		o = in.Skipped[i][1]
	}
}

// ValidatedFrom returns where the log ended when a version that validates records first opened it.
// The headers of earlier batches may have a wrong max timestamp.
func (l *Log) ValidatedFrom() tiers.Offset { return l.integrity.ValidatedFrom }

// recordSkip durably allows a segment to lack the offsets [from, to) at its end.
func (l *Log) recordSkip(from, to tiers.Offset) error {
	if l.integrity.skip(from) >= to {
		return nil
	}
	l.integrity.Skipped = append(l.integrity.Skipped, [2]tiers.Offset{from, to})
	return l.writeState(integrityFile, l.integrity)
}

// findMissing marks the closed segments that end too early. Earlier versions left an accepted loss
// as an unlisted gap, so a log without the checkpoint keeps the gaps that no index contradicts.
func (p *opening) findMissing() error {
	err := p.readState(integrityFile, &p.integrity)
	upgrade := isNotExist(err)
	if err != nil && !upgrade && !errors.Is(err, errStateFile) {
		return err
	}
	if err != nil {
		p.integrity = integrity{ValidatedFrom: p.end}
	}
	for i, s := range p.segs[:len(p.segs)-1] {
		s.swappedCRC = p.integrity.Swapped[s.base]
		end, known := p.batchEnds[s.base]
		switch gap := (Range{p.integrity.skip(end), p.nextOf(i)}); {
		case !known || gap.From >= gap.To:
		case upgrade && s.size > 0 && !p.badIndex[s.base] && !p.badIndex[gap.From]:
			p.o.Log.Warn("found an offset gap between segments written by an earlier release; assuming that the operator accepted this data loss, so consumers skip the gap", "from_offset", gap.From, "end_offset", gap.To)
			p.integrity.Skipped = append(p.integrity.Skipped, [2]tiers.Offset{gap.From, gap.To})
		default:
			s.missing = gap
			p.rec.Damage = append(p.rec.Damage, Damage{s.base, s.size, gap, missingReason(gap)})
		}
	}
	if err != nil {
		if err := p.writeState(integrityFile, p.integrity); err != nil { // a full disk must stay readable
			p.o.Log.Warn("failed to write the integrity-checkpoint file, which is used to detect missing segments; the next startup retries", "err", err)
		}
	}
	return nil
}

func missingReason(r Range) string {
	return fmt.Sprintf("offsets [%d,%d) are missing because a segment file was removed or truncated", r.From, r.To)
}

// checkMissing returns a damage error if the segment has lost offsets of [from, end) at its end.
func (s *segment) checkMissing(from, end tiers.Offset) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if max(from, s.missing.From) < min(end, s.missing.To) {
		return damage{s.size, missingReason(s.missing)}
	}
	return nil
}

// DiskGone reports whether the whole data directory is missing now, as after an unmount.
func (s *Snapshot) DiskGone() bool {
	_, err := s.fs.Stat(s.lockPath)
	return s.lockPath != "" && isNotExist(err)
}

// Incomplete reports whether the segment that holds o has lost the offsets after its last batch.
func (s *Snapshot) Incomplete(o tiers.Offset) bool {
	i := s.floor(o)
	return s.segs[i].checkMissing(s.segs[i].base, s.next(i)) != nil
}
