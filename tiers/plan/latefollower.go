package plan

// LateFollower is the evidence about the classic log of a follower that needs proof after a rollback. Unlike
// LateLog, it needs only the leader, whose log continues whatever the others have.
type LateFollower struct {
	Leader Likeness // of the leader's disk, or of the bucket for the records that the leader has evicted

	// Unread means that the last batches have not been compared yet.
	Unread bool
	// Longer means that the log goes beyond the leader's. Those records may have no other copy.
	Longer bool
	// Later means that its last records have a later epoch than the leader, which therefore cannot have them.
	Later bool
	// Dropped means that the log has evicted or trimmed records that only the leader's disk has now.
	Dropped bool
	// CanRestart means that a new copy can begin, because no segment is missing just before the leader's disk.
	CanRestart bool
	// Unmatched means that a leader from before the rollback has evicted the last records, and their upload is undone.
	Unmatched bool
}

// Verdict returns KeepLog, SetLogAside, FollowEpochs, or AwaitAnswers if it needs the comparison.
func (f LateFollower) Verdict() LateVerdict {
	switch {
	case f.Longer, f.Later, f.Dropped && f.CanRestart:
		return SetLogAside
	case f.Unread:
		return AwaitAnswers
	case f.Leader == SameRecords:
		return KeepLog
	case f.Leader != OtherRecords && f.Unmatched: // nothing contradicts it, and it can fill the leader's gap
		return FollowEpochs
	}
	return SetLogAside
}
