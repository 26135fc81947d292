package recovery

import "github.com/strandline-io/strandline/gateway/internal/compare"

// Facts is all that decides how to recover.
type Facts struct {
	Shared  bool // the installation is a cluster
	Running bool // a node holds the data directory, or a lease in the database
	// Logs means that the data directory has partitions. A cluster's disks are assumed to have them.
	Logs bool
	// ShortLogs means that a single node's disk lacks the end of a log that the database knows as uploaded.
	ShortLogs bool

	// Database is the surviving one: a single node's, the configured one of a cluster, or else its previous one.
	Database DatabaseState
	// Occupied means that a cluster's configured database holds a cluster, so no rebuild can fill it.
	Occupied bool
	// NodesAway means that some nodes have started on a rolled-back database, and others could but have not.
	NodesAway bool

	Bucket, Backup Copy
	// BucketAge is relative to the backup, if both hold a cluster.
	BucketAge compare.Order
}

// DatabaseState is the condition of a control database, whatever the bucket has.
type DatabaseState uint8

// The states of a database.
const (
	DatabaseLost     DatabaseState = iota // missing or empty
	DatabaseCorrupt                       // unreadable
	DatabaseOutdated                      // it lacks what the disk or a node has seen
	DatabaseUsable
)

// Copy describes the configured bucket or the backup. Either can be in any state, because a promotion makes the backup
// live, and an operator may configure the backup as the bucket.
type Copy struct {
	State CopyState
	// Foreign means that it holds another cluster than the database or, for a backup, the bucket.
	Foreign bool
	// Age is relative to the database, if that can be read.
	Age    compare.Order
	Holder Holder
	// Unclaimed means that it has lost its claim.
	Unclaimed bool
	// Interrupted means that a rebuild has claimed it, and its database was not installed.
	Interrupted bool
	// Released means that it may have records only in objects that the database has released since.
	Released bool
	// Unlisted means that it has records which the database's rows do not serve, although its metadata is no newer.
	Unlisted bool
	// Left means that the disk or the database has continued from an earlier state of it, or has forgotten
	// whether it has; see compare.Claim.Against.
	Left bool
}

// CopyState is what a bucket holds.
type CopyState uint8

// The states of a bucket.
const (
	NotGiven CopyState = iota
	Empty              // or missing
	Bare               // it has records, but neither a claim nor metadata
	Live
	Round // it is a backup with a complete round
)

// Holder relates the holder of a bucket's claim to the data directory, or to a cluster's database.
type Holder uint8

// The holders.
const (
	Ours     Holder = iota // also if there is no claim
	SameLine               // another start in the data directory's line, so one has all that the other had
	Unproven               // the data directory has no record of its starts
	Stranger
)

// Action is the mechanism of a recovery.
type Action string

// The actions.
const (
	Refuse     Action = "refuse"
	Start      Action = "start" // nothing changes before the next start
	TakeBucket Action = "take-over"
	Rebuild    Action = "rebuild"
)

// Refusal is why no recovery is chosen.
type Refusal uint8

// The refusals.
const (
	StillRunning Refusal = iota + 1
	BucketEmpty
	BackupEmpty
	ForeignBucket
	ForeignBackup
	CopiesDiverged   // the bucket and the backup
	DatabaseDiverged // and the source
	ClaimedElsewhere
	NeedsEmptyDatabase
	OtherHistory // see Copy.Left
	NodesMissRollback
)

// Choice is a recovery, or the refusal of one.
type Choice struct {
	Action  Action
	Refusal Refusal
	// FromBackup means that the source, which is the bucket from then on, is the backup.
	FromBackup bool

	// The modes of a rebuild.
	InPlace, Promote, KeepDatabase bool
}

// Source returns the copy from which a choice recovers.
func (f Facts) Source(c Choice) Copy {
	if c.FromBackup {
		return f.Backup
	}
	return f.Bucket
}

// Choose takes each fact from its newest surviving source. It first picks the newer of the bucket and the backup, and
// then the mechanism that brings the database and that source together.
func Choose(f Facts) (c Choice) {
	if c.FromBackup, c.Refusal = f.chooseSource(); c.Refusal == 0 {
		c = f.chooseAction(c)
	}
	switch {
	case c.Action != Rebuild:
	case f.NodesAway && f.Database == DatabaseOutdated && !c.FromBackup && f.Bucket.isInUse():
		c.Refusal = NodesMissRollback // after a rebuild, their disks would look like those of another history
	case f.Occupied:
		c.Refusal = NeedsEmptyDatabase
	}
	if c.Refusal != 0 {
		return Choice{Action: Refuse, Refusal: c.Refusal, FromBackup: c.FromBackup}
	}
	return c
}

// isInUse reports whether nodes can start on the copy with the database as it is.
func (c Copy) isInUse() bool {
	return c.State == Live && c.Holder == Ours && !c.Unclaimed && !c.Interrupted &&
		(c.Age == compare.Same || c.Age == compare.Unknown)
}

// conflictsWith reports whether the disk or the database would keep a recovery from using only this copy.
func (f Facts) conflictsWith(c Copy) bool {
	f.Bucket = c
	return f.chooseAction(Choice{}).Refusal != 0
}

func (f Facts) chooseSource() (fromBackup bool, _ Refusal) {
	given := f.Backup.State != NotGiven
	switch {
	case f.Running:
		return false, StillRunning
	case f.Bucket.Foreign:
		return false, ForeignBucket
	case f.Backup.Foreign:
		return false, ForeignBackup
	case given && f.Backup.State <= Bare:
		return false, BackupEmpty
	case f.Bucket.State == Empty && !given:
		return false, BucketEmpty
	case f.Bucket.State == Empty:
		return true, 0
	case !given:
		return false, 0
	case f.BucketAge == compare.Forgotten: // a refill would mix the two
		return false, CopiesDiverged
	case f.Bucket.State == Bare || f.BucketAge == compare.Unknown:
		// The bucket can have the newest records, but only the database still describes them.
		if f.Database == DatabaseUsable {
			return false, 0
		}
		return false, CopiesDiverged
	case f.BucketAge == compare.Diverged:
		return false, CopiesDiverged
	}
	return f.BucketAge == compare.Older, 0
}

func (f Facts) chooseAction(c Choice) Choice {
	src := f.Source(c)
	readable := f.Database >= DatabaseOutdated
	ahead := readable && src.Age == compare.Older
	agrees := f.Database == DatabaseUsable && (src.Age == compare.Same || src.Age == compare.Unknown)
	// A rebuild in place also compares the bucket with a corrupt database, and suspends deletion if it cannot.
	rebuild := Choice{Action: Rebuild, FromBackup: c.FromBackup, InPlace: f.Logs || f.Database == DatabaseCorrupt}
	keep := Choice{Action: Rebuild, FromBackup: c.FromBackup, InPlace: true, Promote: true, KeepDatabase: true}
	// Another directory or database has used the bucket, and only the operator knows which history matters.
	elsewhere := src.Holder == Stranger || src.Holder == Unproven && !ahead && !agrees

	switch {
	case src.Left:
		c.Refusal = OtherHistory
	case src.Interrupted && readable && (src.Age == compare.Older || src.Age == compare.Diverged):
		return keep
	case src.Interrupted:
		return rebuild
	case f.Shared && src.State == Live && src.Holder == Stranger: // most likely a database that a recovery has replaced
		c.Refusal = ClaimedElsewhere
	case readable && src.Age == compare.Diverged:
		c.Refusal = DatabaseDiverged
	case src.State == Round && (ahead || agrees):
		return keep
	case elsewhere && (f.Logs || ahead || agrees):
		c.Refusal = ClaimedElsewhere
	case src.State == Round:
		rebuild.Promote = true
		return rebuild
	case f.Shared && src.Unclaimed && (ahead || agrees):
		return keep // only a rebuild gives a cluster a new claim
	case ahead && f.Database == DatabaseOutdated:
		return keep // it has later facts than the source, but its WAL and its leaders may not fit the disks
	case f.Shared && (src.State == Bare || f.Database != DatabaseUsable):
		return rebuild // a cluster's take-over needs its claim, and a database that has not halted
	case ahead && f.ShortLogs:
		return keep // a take-over keeps the rows of lost objects, which only the logs that they came from can replace
	case ahead && src.Released:
		return keep // the database's rows would hide those records behind segments that are newer than the bucket
	case (agrees || ahead || src.State == Bare) && src.Unlisted:
		return keep // only a rebuild takes the rows from the bucket
	case ahead, src.State == Bare && f.Database == DatabaseUsable, agrees && src.Holder == Unproven:
		c.Action = TakeBucket
	case agrees && src.Holder == Ours:
		c.Action = Start
	default:
		return rebuild
	}
	return c
}
