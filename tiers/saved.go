package tiers

import "strings"

// The ends of the names under which a log saves the bytes that it drops. It never opens or deletes such a file.
const (
	StraySuffix   = ".stray"       // a file that contradicts the log, or that a truncation has changed
	DamagedSuffix = ".log.damaged" // a corrupt segment
)

// IsSaved reports whether a file has bytes that a log has dropped, and has kept for an operator to examine.
func IsSaved(name string) bool {
	return strings.HasSuffix(name, StraySuffix) || strings.HasSuffix(name, DamagedSuffix)
}
