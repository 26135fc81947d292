package plan

import "github.com/strandline-io/strandline/tiers"

// Exclusion is the verdict on a log whose leader epochs exclude the only segment at an offset that it has evicted.
type Exclusion uint8

// The verdicts.
const (
	MaybeDiscarded  Exclusion = iota // the segment must be neither served nor deleted
	RightlyExcluded                  // a later leader has discarded the segment, and the bucket has lost its records
	WronglyExcluded                  // the log's epochs are corrupt or outdated
)

// JudgeExclusion compares the leader epochs at that offset: the segment's, the log's, which has no checksum, and a
// verified copy of the log's, or NoEpoch.
func JudgeExclusion(segment, log, verified tiers.LeaderEpoch) Exclusion {
	switch {
	case log <= segment:
		return WronglyExcluded
	case verified == tiers.NoEpoch:
		return MaybeDiscarded
	case verified == log:
		return RightlyExcluded
	}
	return WronglyExcluded
}
