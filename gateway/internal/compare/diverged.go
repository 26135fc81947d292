package compare

// Whether a data directory or a cluster's database has left the history of a bucket. Both remember the claim under
// which they last ran. That is nil if they have never run, or only under release 0.6.0.

// Against returns Diverged if a store that remembers c has continued from an earlier state than a bucket has, so that
// the two may have different records at the same offsets. It returns Forgotten if the marks no longer show that,
// Unknown if the bucket has lost the claim that would, and otherwise Same, however far either is ahead. bucket is nil
// if it has no claim, and has come as far as now.
func (c *Claim) Against(bucket *Claim, now Progress) Order {
	switch {
	case c == nil:
		return Same
	case bucket == nil:
		return Unknown
	case c.HasLeft(bucket):
		return Diverged
	}
	_, theirs := c.lastCommon(bucket)
	if theirs == nil && c.Marks.lastIn(bucket.Marks) < 0 {
		if c.Marks.IsEmpty() || bucket.Marks.beginAfter(c.Marks) && !bucket.Marks.dropped {
			return Unknown
		}
		return Forgotten
	}
	if theirs != nil && theirs[0].Reached != (Progress{}) { // what followed their rebuild makes c a late replica
		now = theirs[0].Reached
	}
	if order := c.Marks.Since(c.Reached, bucket.Marks, now); order != Unknown {
		return order
	}
	return Same // they parted before c had marks, since Remembering records the loss of any
}

// KeepsApart reports whether a result of Claim.Against forbids using the two stores together.
func (o Order) KeepsApart() bool { return o == Diverged || o == Forgotten }

// MarksFor returns the marks with which a database that remembers c, which may be nil, continues a bucket. The bucket
// may be an older copy, or have lost its claim. journal is then the newest generation in its journal.
func (c *Claim) MarksFor(bucket *Claim, journal int64) Marks {
	if bucket == nil {
		if c == nil || c.Generation < journal { // its marks would hide that holder's start
			return Marks{}
		}
		return c.Marks
	}
	if c == nil || len(bucket.RebuildsSince(c)) > 0 { // a data directory has outlasted its database
		return bucket.Marks
	}
	return bucket.Marks.Then(c.Marks)
}
