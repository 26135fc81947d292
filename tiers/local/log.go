package local

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Config holds the topic settings that affect local files. Configure changes them on an open log.
type Config struct {
	SegmentBytes  int64         // segment.bytes
	SegmentAge    time.Duration // segment.ms
	SegmentJitter time.Duration // segment.jitter.ms
	IndexBytes    int64         // segment.index.bytes
	IndexInterval int64         // index.interval.bytes
	// ProducerExpiry is how long the state of an idle producer is kept (producer.id.expiration.ms).
	// Zero means 24 hours.
	ProducerExpiry time.Duration
	// TimestampAfter is how far ahead a new record can be dated (message.timestamp.after.max.ms). Zero means no limit.
	TimestampAfter time.Duration
}

// Options configure Open.
type Options struct {
	FS     fsys.FS
	Dir    string // partition directory; files of a history are in Dir/h<gen>
	ID     tiers.PartitionID
	Name   tiers.TopicPartition // for messages
	Gen    tiers.HistoryGen
	Config Config
	// Disk owns the checkpoint files that provide the log's recovery point and start offset.
	Disk *Disk
	// Empty is the initial state of a log without files. A lost log whose segments are in the bucket
	// starts at the end of those segments, with the lineage and producer state of the last one.
	Empty Start
	// Earlier returns the lineage below first, the first local offset. Open calls it, before
	// changing anything, if the leader epoch checkpoint is corrupt, missing or incomplete, and
	// fails if it fails. A nil function or empty result means unknown.
	Earlier func(first tiers.Offset) (tiers.Lineage, error)
	// EarlierThan takes the place of Earlier if it is set. It gets the first offset whose leader epoch the log knows,
	// and that epoch, which tells this log's history from others. If it knows none, these are the first local offset
	// and NoEpoch. A result that is guessed is not stored until Log.SettleEpochs.
	EarlierThan func(first tiers.Offset, epoch tiers.LeaderEpoch) (_ tiers.Lineage, guessed bool, _ error)
	// Hides reports whether a lineage contradicts the remote records below first, the first local
	// offset. Open then replaces the lineage using Earlier. Hides may be nil.
	Hides func(l tiers.Lineage, first tiers.Offset) bool
	// Known returns the externally recorded log start offset, which is raised before the local
	// one (R8), and the first offset from there that another tier holds, or NoOffset.
	// log-start-offset-checkpoint has no checksum, so a higher value in it is ignored if it would
	// hide records. It may be nil.
	Known func() (start, kept tiers.Offset)
	// Short is called when the log ends below its recovery point, because files are missing or were
	// restored from an older copy. An error fails Open, and the next Open calls it again. If the
	// caller will advance the log to at least durable, it returns true, and the recovery point is
	// kept until the log gets there. If nil, the loss is only logged.
	Short func(end, durable tiers.Offset) (willCatchUp bool, err error)
	Now   func() time.Time
	Log   hclog.Logger
	// OnlyCopyBelow is the end of the offsets that may have no other copy. Below it, recovery
	// truncates only an interrupted write, and reports other corruption as Damage.
	OnlyCopyBelow tiers.Offset
	// KeepEpochs keeps the leader epochs without records, which tell the histories of replicas apart. One that
	// starts at the log end stays in the lineage, because it shows that an election discarded whatever other
	// replicas have from there on in earlier epochs. Those of a lost tail stay in the checkpoint until Assign.
	KeepEpochs bool
	// SetAside calls move with an unused name for Dir, if that has a later history than Gen. If it is nil, Open fails.
	SetAside func(move func(dir string) error) error
	// FirstEpoch, unless it is 0, is at most the epoch of the purge that began Gen. A log that another purge has
	// brought to Gen is passed to SetAside.
	FirstEpoch tiers.LeaderEpoch
	// RepeatedPurge, if set, reports whether a recovery has taken that purge from another disk. An earlier history may
	// then have continued without it, and so is passed to SetAside instead of being deleted.
	RepeatedPurge func() (bool, error)
}

// Start is the state that an empty log begins with.
type Start struct {
	LogStart  tiers.Offset  // first offset of the whole log, in any tier
	At        tiers.Offset  // LocalLogStart and LogEnd
	Lineage   tiers.Lineage // of [LogStart, At)
	Producers []byte        // producer snapshot at At, in Kafka's format; may be empty
}

// Recovery describes the state in which Open found the log.
type Recovery struct {
	Clean          bool         // nothing had to be scanned
	Scanned        int          // segments read batch by batch
	Bytes          int64        // bytes read
	TruncatedAt    tiers.Offset // offset at which a torn or corrupt tail was truncated, or NoOffset
	TruncatedBytes int64        // bytes truncated
	RebuiltIndexes int          // indexes rebuilt from the log
	LostSegments   int          // segments deleted after the truncation point
	// Epoch is the last leader epoch that started at or below the log end. Unlike Lineage, it
	// includes epochs without records. It is NoEpoch if there is none or the log is empty.
	Epoch tiers.LeaderEpoch
	// Recorded is the lineage including a lost tail. It is set only with Options.KeepEpochs, if the caller
	// will advance the log (Options.Short).
	Recorded tiers.Lineage
	// Damage lists the corrupt and missing records. They are never truncated, because they were
	// acknowledged. Reading them fails with CorruptMessage.
	Damage []Damage
	// Holes are offsets without a batch between segments that were scanned. Those
	// that SkipTo did not leave are also in Damage.
	Holes []Range
}

// Damage is a corrupt region of a segment.
type Damage struct {
	Segment tiers.Offset // base offset of the segment
	At      int64        // position of the first corrupt byte
	Offsets Range        // best estimate of the affected offsets
	Why     string
}

// Range is the offsets [From, To).
type Range struct{ From, To tiers.Offset }

// Segment is the metadata of one local segment.
type Segment struct {
	Base         tiers.Offset
	Next         tiers.Offset // base offset of the next segment; LogEnd for the active segment
	Size         int64
	IndexSize    int64
	MaxTimestamp int64     // newest record timestamp, -1 if none
	FirstAppend  time.Time // first append to an active segment in this process or its first record's timestamp; zero if empty
	Modified     time.Time // modification time of the .log file
	Active       bool
	HasAborted   bool
	SwappedCRC   uint32 // CRC-32C of the .log file if Log.Swap installed it, otherwise 0
}

// Log is the local tier of one partition. Only the owner's goroutine calls its methods. Disk
// samples the atomic fields for its checkpoints.
type Log struct {
	logDir
	o Options

	segs    []*segment // by base; the last is the active one
	current *Snapshot  // of segs
	lineage tiers.Lineage
	prods   *Producers
	end     tiers.Offset

	integrity integrity
	times     evictedTimes // ahead of integrity.Times if a write has failed

	dirty     *handle // of the active segment, while it has unsynced bytes
	staysOpen bool    // it counts against Disk.unsyncedLeft
	dirtyFrom int64   // position of the first of them
	reserved  int64   // preallocated size of the active segment
	removals  int     // makes the names of dropped files unique
	truncs    uint64
	broken    error
	sampled   bool // Disk samples the log for its checkpoints
	closed    bool

	recorded     tiers.Lineage // Recovery.Recorded, while the checkpoint has it in place of lineage
	guessedBelow tiers.Offset  // the checkpoints omit the lineage below it

	exposed tiers.Offset // the log end at the last call of Expose

	pendingEnd tiers.Offset // floor of the recovery point until the log reaches it; guarded by the disk's lock

	flushed  atomic.Int64
	logStart atomic.Int64
	high     atomic.Int64
}

// usable returns an error if the log is closed or offline.
func (l *Log) usable(op string) error {
	if l.closed {
		return tiers.E(tiers.Closed, op, l.place, "the log is closed")
	}
	if err := l.Broken(); err != nil {
		return tiers.E(tiers.StorageFailed, op, l.place, "the log is offline until it is reopened: %w", err)
	}
	return nil
}

// fail takes the log offline because its on-disk state is unknown.
func (l *Log) fail(op string, err error) error {
	if l.broken == nil {
		l.broken = tiers.E(tiers.StorageFailed, op, l.place, "%w", err)
		l.o.Log.Error("taking the partition's log offline after a disk error", "op", op, "err", err)
	}
	return l.broken
}

// Broken returns the error that took the log or its disk offline, or nil.
func (l *Log) Broken() error {
	if l.broken != nil {
		return l.broken
	}
	return l.o.Disk.Failed()
}

// Flushed returns the recovery point: the end of the synced records (C1).
func (l *Log) Flushed() tiers.Offset { return tiers.Offset(l.flushed.Load()) }

// LogStart returns the first offset of the whole log, in any tier.
func (l *Log) LogStart() tiers.Offset { return tiers.Offset(l.logStart.Load()) }

// LocalLogStart returns the first offset of the log that is on disk.
func (l *Log) LocalLogStart() tiers.Offset { return max(l.segs[0].base, l.LogStart()) }

// LogEnd returns the offset of the next record.
func (l *Log) LogEnd() tiers.Offset { return l.end }

// FirstUndecided returns the first offset of the oldest open transaction, or LogEnd if there is
// none. See also LastStable.
func (l *Log) FirstUndecided() tiers.Offset { return l.prods.firstUndecided(l.end) }

// HighWatermark returns the value last passed to SetHighWatermark or loaded from the checkpoint. It
// is never above LogEnd.
func (l *Log) HighWatermark() tiers.Offset { return tiers.Offset(l.high.Load()) }

// SetHighWatermark sets the high watermark for the next checkpoint.
func (l *Log) SetHighWatermark(o tiers.Offset) {
	l.high.Store(int64(min(o, l.end)))
	l.prods.release(o)
}

// Expose marks the records below LogEnd as possibly acknowledged, to a producer with acks=1 or to a leader.
// Reopening a Broken log keeps them even if they are above the high watermark.
func (l *Log) Expose() { l.exposed = l.end }

// Lineage returns the leader epochs of the log.
func (l *Log) Lineage() tiers.Lineage { return l.lineage }

// Truncations counts the effective truncations of this log (F1).
func (l *Log) Truncations() uint64 { return l.truncs }

// Producers returns the state of idempotent and transactional producers.
func (l *Log) Producers() *Producers { return l.prods }

// Segments returns the metadata of all segments in offset order, the active one last.
func (l *Log) Segments() []Segment {
	out := make([]Segment, len(l.segs))
	for i := range l.segs {
		out[i] = l.segs[i].facts(l.nextOf(i))
	}
	return out
}

// Active returns the metadata of the active segment.
func (l *Log) Active() Segment { return l.active().facts(l.end) }

func (l *Log) active() *segment { return l.segs[len(l.segs)-1] }

// nextOf returns the base offset of the segment after segment i, or LogEnd for the last segment.
func (l *Log) nextOf(i int) tiers.Offset {
	if i+1 < len(l.segs) {
		return l.segs[i+1].base
	}
	return l.end
}

// Configure changes the settings.
func (l *Log) Configure(c Config) { l.o.Config = c }

// Snapshot returns an immutable set of segments, which the caller must release. It is cheap: the
// snapshot is shared until the set changes, and each read passes its own end offset.
func (l *Log) Snapshot() *Snapshot {
	l.current.Retain()
	return l.current
}

// setSegments replaces the log's segments. Removed segments stay readable through existing
// snapshots.
func (l *Log) setSegments(segs []*segment) {
	old := l.current
	l.segs = segs
	l.current = newSnapshot(l.logDir, l.o.Config.IndexInterval, segs)
	if old != nil {
		old.Release()
	}
}

// SegmentFiles is a closed segment ready for upload. Missing or corrupt indexes and snapshots
// have been rebuilt from the log.
type SegmentFiles struct {
	Segment     Segment
	Log         io.ReaderAt // readable as long as the snapshot is held
	OffsetIndex []byte
	TimeIndex   []byte
	TxnIndex    []byte
	Producers   []byte // snapshot at Segment.Next

	fresh    *segment // holds the indexes until they are finished; see FilesToIndex
	interval int64    // index.interval.bytes
}
