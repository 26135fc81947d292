package compare

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Claim is the history of a bucket's claim. A bucket that is rolled back reuses its counts, so they soon look like
// those of the state that it has lost. The ends of the earlier holders' journals still differ.
type Claim struct {
	Holder
	Earlier []Holder
	Marks   Marks
}

// Holder is one generation of the claim, and the end of its part of the journal.
type Holder struct {
	Generation int64
	Instance   [4]byte // the start of its SHA-256
	Revisions  int64
	Snapshots  int64 // one more than the highest number in a snapshot's key

	// Copied is the Unix time in milliseconds of the backup round at which its writes end, or 0. Two rounds can have the
	// same journal and different records.
	Copied int64
	// Rebuilt means that the next holder has replaced its database, and so can assign any later offsets again.
	Rebuilt bool
	// Offsets is the sum of the log ends that this rebuild has found. It orders two states with the same journal.
	Offsets int64
	// Reached is how far the bucket had come, if the next holder is a rebuild. In the last holder of a data
	// directory or a database, it is how far that store has come at least. Otherwise it is zero.
	Reached Progress
}

// The entries of a claim's text; see docs/internals/format/control-objects.md.
const (
	holderFormat   = "%d:%x:%d:%d"
	copiedPrefix   = "copied:"
	rebuiltPrefix  = "rebuilt:"
	progressPrefix = "progress:"
)

const (
	// KeptEntries limits the earlier holders in a claim to about 3 KiB, because nodes read it constantly. The marks
	// add up to 8 KiB.
	KeptEntries = 100
	maxEntries  = 4 // of one holder
)

// NewHolder returns a holder with an empty journal.
func NewHolder(generation int64, instance string) Holder {
	sum := sha256.Sum256([]byte(instance))
	return Holder{Generation: generation, Instance: [4]byte(sum[:])}
}

// Is reports whether both describe the same holder, whatever they know of its writes.
func (h Holder) Is(other Holder) bool {
	return h.Generation == other.Generation && h.Instance == other.Instance
}

// String returns the entries of h. Earlier releases reject a longer entry, but keep those that they do not know.
func (h Holder) String() string {
	text := fmt.Sprintf(holderFormat, h.Generation, h.Instance[:], h.Revisions, h.Snapshots)
	if h.Copied != 0 {
		text += " " + copiedPrefix + strconv.FormatInt(h.Copied, 10)
	}
	if h.Rebuilt {
		text += " " + rebuiltPrefix + strconv.FormatInt(h.Offsets, 10)
	}
	if h.Reached != (Progress{}) {
		text += " " + progressPrefix + h.Reached.format()
	}
	return text
}

// ParseHolders returns the holders in a text, and skips the entries that it does not know.
func ParseHolders(text string) (all []Holder) {
	last := new(Holder) // the oldest entries may have lost their holder
	for entry := range strings.FieldsSeq(text) {
		var h Holder
		var instance []byte
		_, err := fmt.Sscanf(entry, holderFormat, &h.Generation, &instance, &h.Revisions, &h.Snapshots)
		copy(h.Instance[:], instance)
		name := entry[:strings.IndexByte(entry, ':')+1]
		number, malformed := strconv.ParseInt(entry[len(name):], 10, 64)
		switch {
		case err == nil && h.String() == entry:
			all = append(all, h)
			last = &all[len(all)-1]
		case name == progressPrefix:
			last.Reached = parseProgress(entry[len(name):])
		case malformed != nil:
		case name == copiedPrefix:
			last.Copied = number
		case name == rebuiltPrefix:
			last.Rebuilt, last.Offsets = true, number
		}
	}
	return all
}

// ParseClaim is the reverse of Claim.String. It returns nil for a text without a holder.
func ParseClaim(text string) *Claim {
	all := ParseHolders(text)
	if len(all) == 0 {
		return nil
	}
	return &Claim{Holder: all[len(all)-1], Earlier: all[:len(all)-1], Marks: ParseMarks(text)}
}

func (c *Claim) String() string {
	var entries []string
	for _, h := range c.holders() {
		entries = append(entries, h.String())
	}
	return c.Marks.In(strings.Join(entries, " "))
}

func (c *Claim) holders() []Holder { return append(slices.Clip(c.Earlier), c.Holder) }

// Knows reports whether c, which may be nil, has a holder.
func (c *Claim) Knows(h Holder) bool { return c != nil && slices.ContainsFunc(c.holders(), h.Is) }

// continues reports whether the claim can follow h with all of h's writes. That is assumed while the holder is the
// same, and if Earlier does not reach back to h.
func (c *Claim) continues(h Holder) bool {
	if c.Generation <= h.Generation {
		return c.Is(h)
	}
	skipped := false
	for _, e := range c.Earlier {
		if e.Generation == h.Generation {
			return e.Is(h) && !e.endsBefore(h)
		}
		skipped = skipped || e.Generation < h.Generation
	}
	return !skipped
}

// endsBefore reports whether another record of the same holder proves later writes.
func (h Holder) endsBefore(other Holder) bool {
	if h.Revisions < other.Revisions || h.Snapshots < other.Snapshots {
		return true
	}
	// A deletion or a purge lowers the sum, but also raises the revision.
	shorter := h.Revisions == other.Revisions && h.Offsets < other.Offsets
	return h.Rebuilt && (shorter || h.Copied != 0 && h.Copied < other.Copied)
}

// HasLeft reports whether a data directory's claim has continued from an earlier state than a bucket's has, so that
// the two may have different records at the same offsets. A directory that is merely ahead of the bucket, or behind
// it, has not. Either claim may be nil, which proves nothing.
func (c *Claim) HasLeft(bucket *Claim) bool {
	if c == nil || bucket == nil {
		return false
	}
	own, theirs := c.lastCommon(bucket)
	return own.Rebuilt && own.isPassedBy(theirs[0], theirs[1:])
}

// RebuildsSince returns the holders from which c has been rebuilt, and an earlier claim has not. Either may be nil.
func (c *Claim) RebuildsSince(earlier *Claim) []Holder {
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Earlier), func(h Holder) bool {
		return !h.Rebuilt || earlier != nil && slices.Contains(earlier.Earlier, h)
	})
}

// lastCommon returns the last holder that both claims have, and the other's holders from that one on. They are zero if
// there is none.
func (c *Claim) lastCommon(other *Claim) (Holder, []Holder) {
	ours, theirs := c.holders(), other.holders()
	for i, h := range slices.Backward(theirs) { // a directory's own list can have several histories
		for _, own := range slices.Backward(ours) {
			if own.Is(h) {
				return own, theirs[i:]
			}
		}
	}
	return Holder{}, nil
}

// isPassedBy reports whether another history has writes that follow the rebuild from h. same is its record of that
// holder, and later has its successors.
func (h Holder) isPassedBy(same Holder, later []Holder) bool {
	// The original goes on after a round, unless it has been rolled back.
	original := h.Copied != 0 && same.Copied == 0 && same.Revisions >= h.Revisions && same.Snapshots >= h.Snapshots
	// The other began no later, but has since had more records than either began with.
	began := max(h.Offsets, same.Offsets)
	grown := same.Rebuilt && slices.ContainsFunc(later, func(l Holder) bool { return l.Offsets > began })
	return original || grown || h.endsBefore(same)
}

// Reuse is what a bucket may have assigned again since it was rebuilt without a data directory.
type Reuse uint8

// The kinds of reuse.
const (
	NoReuse       Reuse = iota
	ReusedOffsets       // in later leader epochs, which show that in a classic log
	ReusedEpochs        // and offsets
)

// ReuseIn returns what a bucket may have assigned again after the data directory of c, which may be nil. offsets is the
// sum of the bucket's log ends now.
func (c *Claim) ReuseIn(bucket *Claim, offsets int64) Reuse {
	if c == nil {
		return NoReuse
	}
	own, theirs := c.lastCommon(bucket)
	// A live bucket may have had so many holders that it has forgotten the directory. A backup would be its own.
	forgotten := theirs == nil && bucket.Copied == 0 && c.Generation+KeptEntries/maxEntries < bucket.Generation
	lackedEnd := theirs != nil && (theirs[0].Copied != 0 || !own.Is(c.Holder) || theirs[0].Revisions < own.Revisions)
	switch changed := slices.ContainsFunc(theirs, func(h Holder) bool { return h.Rebuilt && h.Offsets != offsets }); {
	case forgotten, changed && lackedEnd:
		return ReusedEpochs
	case changed:
		return ReusedOffsets
	}
	return NoReuse
}

// Remembering returns c with the rebuilds of an earlier claim, which may be nil. A bucket's claim forgets its oldest
// holders and those of a lost bucket, but a data directory keeps the records that followed them. It also keeps the
// holder after each rebuild, by which it recognizes the backups of its own history.
func (c *Claim) Remembering(earlier *Claim) *Claim {
	if earlier == nil {
		return c
	}
	current, known := c.holders(), earlier.holders()
	known[len(known)-1].Reached = Progress{}
	has := func(h Holder) bool { return slices.ContainsFunc(current, h.Is) }
	isLost := func(n int) bool { // the rebuild from holder n
		return n >= 0 && n+1 < len(known) && known[n].Rebuilt && (!has(known[n]) || !has(known[n+1]))
	}
	var lost []Holder
	for n, h := range known {
		if isLost(n) || isLost(n-1) {
			lost = append(lost, h)
		}
	}
	rest := slices.Clone(c.Earlier)
	for _, h := range slices.Backward(known) {
		if i := slices.IndexFunc(rest, h.Is); i >= 0 && h.Rebuilt && !rest[i].Rebuilt {
			rest[i] = h
		}
	}
	return &Claim{Holder: c.Holder, Earlier: append(lost, rest...), Marks: c.Marks.replacing(earlier.Marks)}
}
