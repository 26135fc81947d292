package plan

// After a rollback of the control database and the bucket that nobody has noticed, an object-first log assigns offsets
// again in the same leader epoch. No lineage can then show that a disk from before the rollback has other records, so
// its last batches are compared with the copies that have survived (R20).

// Likeness is the result of comparing the end of a local log with another copy.
type Likeness uint8

// The results of a comparison.
const (
	Undecided      Likeness = iota
	SimilarRecords          // only the WAL's index is left, and has the same size and timestamp
	SameRecords
	OtherRecords
)

// LateLog is the evidence about the object-first records of a disk that may be from before a rollback.
type LateLog struct {
	// Bucket is that of its batches, or of the checksums and index entries of its lost objects. It is also OtherRecords
	// if the log has removed its record at the bucket's last offset, and has had none with as late a timestamp.
	Bucket Likeness
	Disks  Likeness // of the other replicas whose own logs have better proof

	// Empty means that the log has no record whose offset the WAL has assigned.
	Empty bool
	// Evicted means that the log has evicted all its records. Its end and its producers may be those of a lost history.
	Evicted bool
	// Replaceable means that the bucket can create an evicted log again, and does not confirm its end and producers.
	Replaceable bool
	// Unanchored means that the bucket can neither confirm an evicted log nor create it again, because a segment is lost
	// or unreadable. An empty disk would wait for that segment too.
	Unanchored bool
	// Restored means that the log was beyond the WAL, and that both now have the same batch after the WAL's old end. Only
	// a copy of the WAL from before the rollback can have it.
	Restored bool
	// Unreadable means that the local disk has failed to return batches after the last one that is proven.
	Unreadable bool
	// Unread means that the bucket has failed, or has not been read yet.
	Unread bool
	// Lost means that the bucket has a lost object or a gap among the offsets that nothing has proven. If compaction has
	// removed their records instead, no reader gets them from a disk.
	Lost bool
	// Unanswered means that a running replica has not answered, or has not been asked yet.
	Unanswered bool
	// Offline means that another replica's node or log is offline.
	Offline bool
	// Certain means that the node's stamps prove the rollback. Otherwise any power failure could look the same.
	Certain bool
	// Ahead means that the log goes beyond the WAL, which has not assigned those offsets again.
	Ahead bool
	// Leads means that this replica is the elected leader.
	Leads bool
	// Forced means that a recovery or an accepted loss has decided to continue with the disks that are online.
	Forced bool
}

// LateVerdict is the decision about a LateLog or a LateFollower. Only KeepLog, SetLogAside and FollowEpochs are final.
// Until then, the log is neither served nor extended.
type LateVerdict uint8

// The decisions about a late log.
const (
	KeepLog      LateVerdict = iota
	SetLogAside              // and copy the records that have continued
	AwaitBucket              // read the bucket, and judge again
	ConfirmLog               // ask the running replicas, and judge again; meanwhile they may rely on the log
	AwaitAnswers             // the same, but the log proves nothing and must not be copied
	AwaitOffline             // only an accepted loss may use the log before the offline replicas have answered
	AwaitRecover             // only a recovery may use the log
	FollowEpochs             // keep a classic log, and save what its leader epochs then make it truncate
)

// Verdict decides about the log. One that may be the last copy stays if no replica has other records, unless the
// rollback is certain. It then needs proof, as do unreadable records that the bucket can replace.
func (l LateLog) Verdict() LateVerdict {
	needsProof := l.Certain || l.Unreadable && !l.Lost
	switch {
	case l.Unread, l.Unanchored && !l.Forced:
		return AwaitBucket
	case l.Evicted && (l.Certain || l.Replaceable) && !l.Ahead: // a log that is ahead shows which offsets were assigned
		return SetLogAside
	case l.Bucket == SameRecords, l.Bucket == Undecided && (l.Empty || l.Restored):
		return KeepLog
	case l.Bucket == OtherRecords, l.Disks == OtherRecords:
		return SetLogAside
	case l.Disks == SameRecords, !l.Lost && !needsProof:
		return KeepLog
	case l.Unanswered && l.Bucket == SimilarRecords:
		return ConfirmLog
	case l.Unanswered:
		return AwaitAnswers
	case l.Bucket == SimilarRecords:
		return KeepLog
	case !needsProof && l.Offline && !l.Forced:
		return AwaitOffline
	case !needsProof, l.Ahead && l.Leads && l.Forced:
		return KeepLog
	case l.Ahead:
		return AwaitRecover
	}
	return SetLogAside
}
