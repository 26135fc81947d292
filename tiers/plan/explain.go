package plan

import (
	"fmt"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Placement describes one segment, which may be in both tiers.
type Placement struct {
	Base, Next   tiers.Offset
	Size         int64
	MaxTimestamp int64     // largest record timestamp in Unix milliseconds, or -1
	Modified     time.Time // file modification time; zero if the segment is not on disk
	Created      time.Time // upload time; zero without a remote copy
	FirstAppend  time.Time // set for the active segment
	OnDisk       bool
	Active       bool
	InBucket     bool     // has a readable remote copy
	Discarded    bool     // holds discarded records and is never read
	Copy         *Copying // pending upload, if any
	Removal      *Removal // pending remote deletion, if any
}

// Copying is the status of a segment upload.
type Copying struct {
	Ahead     int  // number of segments that are uploaded first
	Running   bool // the upload is in progress
	Undecided bool // the segment has an open transaction or uncommitted records
	Failures  int  // consecutive failures
	Why       string
	Next      time.Time // time of the next attempt
}

// Removal is the status of a remote segment deletion.
type Removal struct {
	Trash    bool      // expired by a policy and kept until At
	Marked   bool      // the row is in DeleteStarted and hidden from readers
	Emptied  bool      // the objects are deleted, but the row remains
	Since    time.Time // when the row was marked; zero if before this node started
	At       time.Time // time of the next step
	Failures int       // consecutive failures
	Why      string
}

// ExplainFacts is the partition-wide input of Explain.
type ExplainFacts struct {
	LogStart    tiers.Offset
	Copied      bool // uploads are enabled
	Paused      bool // uploads are paused by remote.log.copy.disable
	Limits      Limits
	Local       Limits // applies only if Copied is set
	Roll        RollLimits
	LocalBytes  int64        // on disk
	TotalBytes  int64        // log size, counting each offset in one tier
	Held        tiers.Offset // base of the segment retained by a future timestamp, or NoOffset
	Policy      bool         // a retention policy replaces the limits
	LegalHold   bool         // nothing expires
	Protected   tiers.Offset // lowest offset of any protected group, or plugins.Unprotected
	Unavailable bool         // remote segment metadata is unavailable
	ClockSet    bool         // the clock jumped, so age limits are suspended
	Now         time.Time
}

// Explain describes a segment's placement and its next transition.
func Explain(p Placement, f ExplainFacts) string {
	var parts []string
	addPart := func(format string, args ...any) { parts = append(parts, fmt.Sprintf(format, args...)) }
	switch {
	case p.Active:
		addPart("%s", explainActive(p, f))
	case p.Removal != nil:
		addPart("%s", explainRemoval(p, f))
	case p.Copy != nil && p.Next > f.LogStart:
		addPart("%s", explainCopy(*p.Copy, f))
	}
	switch below := p.Next <= f.LogStart; {
	case p.Active:
	case below && p.OnDisk:
		addPart("below the log start offset: pending deletion from disk")
	case below && p.Removal == nil:
		addPart("below the log start offset: pending deletion from the bucket")
	case p.Discarded:
		addPart("not served: the segment holds records that a leader change or --reseal discarded, and is deleted once the log start offset passes it")
	case p.Removal != nil:
	default:
		if p.OnDisk && p.InBucket {
			addPart("%s", explainLocal(p, f))
		}
		addPart("%s", explainTotal(p, f))
	}
	return strings.Join(parts, "; ")
}

func explainActive(p Placement, f ExplainFacts) string {
	if p.Size == 0 {
		return "active: empty"
	}
	limits, name := f.Limits, "retention"
	if f.Copied {
		limits, name = f.Local, "local.retention"
	}
	a := LocalSegment{Size: p.Size, MaxTimestamp: p.MaxTimestamp, FirstAppend: p.FirstAppend, Modified: p.Modified}
	due := localTime(a, f.Now).Add(limits.Age)
	out := "active: closes at " + Bytes(f.Roll.Bytes)
	switch {
	case limits.Bytes == 0:
		return "active: closes at the next retention check once all older segments can be evicted (" + name + ".bytes=0)"
	case limits.Age >= 0 && !due.After(f.Now):
		return "active: closes at the next retention check once all older segments can be evicted (" + name + ".ms has elapsed)"
	}
	if roll := f.Now.Add(f.Roll.Age - age(a, f.Now)); f.Roll.Age > 0 && (limits.Age < 0 || !roll.After(due)) {
		return out + " or on " + stamp(roll)
	}
	if limits.Age < 0 {
		return out
	}
	return out + " or on " + stamp(due) + " (" + name + ".ms)"
}

func explainRemoval(p Placement, f ExplainFacts) string {
	r := *p.Removal
	out := "about to be marked for deletion from the bucket"
	switch {
	case r.Trash && f.LegalHold:
		return "in the trash: expired by the topic's retention policy, kept by a legal hold"
	case r.Trash:
		return "in the trash: expired by the topic's retention policy, deleted in " + Duration(r.At.Sub(f.Now))
	case r.Emptied:
		out = "objects deleted, metadata removal pending"
	case r.Marked && r.Since.IsZero():
		out = "being deleted since before this node started"
	case r.Marked:
		out = "being deleted since " + stamp(r.Since)
	}
	if r.Failures > 0 {
		return out + fmt.Sprintf(", failed %s: %s, next attempt in %s", count(r.Failures, "time"), r.Why, Duration(r.At.Sub(f.Now)))
	}
	if r.Marked && !r.Emptied && r.At.After(f.Now) {
		return out + ": its objects are deleted in " + Duration(r.At.Sub(f.Now)) + ", to let reads finish"
	}
	return out
}

// count returns n and the noun, in the plural unless n is 1.
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func explainCopy(c Copying, f ExplainFacts) string {
	switch {
	case c.Running:
		return "being uploaded to the bucket"
	case f.Paused:
		return "not in the bucket: uploads are paused (remote.log.copy.disable)"
	case c.Ahead > 0:
		return "waiting for upload after " + count(c.Ahead, "other segment")
	case c.Undecided:
		return "waiting for upload: the segment has an open transaction or uncommitted records"
	case c.Failures > 0:
		return fmt.Sprintf("upload failed %s: %s, next attempt in %s", count(c.Failures, "time"), c.Why, Duration(c.Next.Sub(f.Now)))
	}
	return "next to be uploaded"
}

// explainLocal describes why an uploaded segment is still on disk.
func explainLocal(p Placement, f ExplainFacts) string {
	s := LocalSegment{MaxTimestamp: p.MaxTimestamp, Modified: p.Modified}
	size := ""
	if f.Local.Bytes >= 0 {
		size = fmt.Sprintf("%s of local.retention.bytes=%s are used", Bytes(f.LocalBytes), Bytes(f.Local.Bytes))
	}
	switch left := f.Local.Age - f.Now.Sub(localTime(s, f.Now)); {
	case f.Policy:
		return "also on disk until the topic's retention policy evicts it"
	case !f.Copied:
		return "also on disk; retention.ms and retention.bytes apply there because uploads are off"
	case f.Local.Age >= 0 && left <= 0, f.Local.Bytes >= 0 && f.LocalBytes-p.Size >= f.Local.Bytes:
		return "also on disk: due for eviction after all older segments"
	case f.ClockSet:
		return "also on disk"
	case f.Local.Age >= 0 && size != "":
		return "also on disk for " + Duration(left) + " more (local.retention.ms), or until the size limit is reached: " + size
	case f.Local.Age >= 0:
		return "also on disk for " + Duration(left) + " more (local.retention.ms)"
	case size != "":
		return "also on disk: " + size
	}
	return "also on disk: no local retention limit is set"
}

// explainTotal describes why a segment has not expired, or when it will.
func explainTotal(p Placement, f ExplainFacts) string {
	aged := localTime(LocalSegment{MaxTimestamp: p.MaxTimestamp, Modified: p.Modified}, f.Now)
	if p.InBucket {
		aged = remoteTime(tiers.RemoteSegment{MaxTimestamp: p.MaxTimestamp, CreatedAt: p.Created})
	}
	left := f.Limits.Age - f.Now.Sub(aged)
	size := ""
	if f.Limits.Bytes >= 0 {
		size = fmt.Sprintf("%s of retention.bytes=%s are used", Bytes(f.TotalBytes), Bytes(f.Limits.Bytes))
	}
	turn := "once all older segments are deleted"
	if p.Base <= f.LogStart {
		turn = "at the next retention check"
	}
	over := f.Limits.Bytes >= 0 && f.TotalBytes-p.Size >= f.Limits.Bytes
	switch {
	case f.LegalHold:
		return "kept: the topic is on legal hold"
	case f.Policy:
		return "kept until the topic's retention policy expires it (see strandline policy explain)"
	case f.Unavailable:
		return "kept: remote segment metadata is unavailable, so retention is paused"
	case f.ClockSet && !over:
		return "kept: the clock jumped by more than an hour, so time-based retention is paused until it is stable"
	case f.Limits.Age < 0 && f.Limits.Bytes < 0:
		return "kept indefinitely: no retention limit is set"
	case (over || f.Limits.Age >= 0 && left <= 0) && p.Next > f.Protected:
		return "kept: a protected consumer group has not read the segment yet (strandline.retention.protected.groups)"
	case over && !p.InBucket && f.Copied:
		return "kept until uploaded, then deleted by size: " + size
	case over:
		return "due for deletion by size " + turn + ": " + size
	case f.Limits.Age < 0:
		return "kept: " + size
	case p.InBucket && aged.After(f.Now):
		return "kept: a record dated " + stamp(aged) + ", in the future, blocks time-based retention; a size limit still applies"
	case left <= 0 && !p.InBucket && f.Copied:
		return "kept until uploaded, although retention.ms has elapsed"
	case left <= 0 && f.Held != tiers.NoOffset && f.Held < p.Base:
		return fmt.Sprintf("kept: a future timestamp blocks the deletion of the older segment at offset %d", f.Held)
	case left <= 0:
		return "due for deletion by age " + turn
	}
	out := "kept for " + Duration(left) + " more (retention.ms" + byFile(p, f.Now) + ")"
	if size != "" {
		out += ", or until the size limit is reached: " + size
	}
	return out
}

// byFile returns a note if a local segment ages by its file's modification time.
func byFile(p Placement, now time.Time) string {
	switch {
	case p.InBucket:
		return ""
	case p.MaxTimestamp < 0:
		return ", counted from the last append because the records have no timestamps"
	case time.UnixMilli(p.MaxTimestamp).After(now):
		return ", counted from the last append because a record is dated " + stamp(time.UnixMilli(p.MaxTimestamp)) + ", in the future"
	}
	return ""
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// Bytes formats a size with a binary unit, such as "1.5 GiB".
func Bytes(n int64) string {
	unit, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	i := 0
	for unit >= 1024 && i < len(units)-1 {
		unit, i = unit/1024, i+1
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", unit), ".0") + " " + units[i]
}

// Duration formats a duration in its two largest units, such as "3h 20m".
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < 0:
		return "0s"
	case d >= day:
		return fmt.Sprintf("%dd %dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh %dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm %ds", d/time.Minute, d%time.Minute/time.Second)
	}
	return fmt.Sprintf("%ds", (d+time.Second-1)/time.Second)
}
