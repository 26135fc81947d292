package recovery

// The first lines of a plan: the state of each store.

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
)

// Findings returns a plan that has only the states of the stores.
func (s *Survey) Findings(c Choice) *Plan {
	p := &Plan{
		Action: c.Action, Bucket: s.sourceOf(c).url, Found: []Finding{},
		Lost: []Loss{}, Unconfirmed: []Loss{},
		Missing: []string{}, Unknown: []string{}, Notes: []string{}, Next: []string{},
	}
	if s.Running {
		return p
	}
	p.Found = []Finding{s.diskFinding(), s.databaseFinding(c), s.bucketFinding()}
	for i, f := range p.Found {
		switch left := s.sourceOf(c).left; {
		case f.Store != left.store:
		case left.order == compare.Diverged:
			p.Found[i].State, p.Found[i].Detail = "diverged", "it has continued from an older backup or copy"
		case left.order == compare.Forgotten:
			p.Found[i].State, p.Found[i].Detail = "unknown", "it may have continued from an older backup or copy"
		}
	}
	if s.Backup.State != NotGiven {
		p.Found = append(p.Found, copyFinding("backup", s.Backup, s.backup))
	}
	if c.Action != Refuse {
		p.Extend(&s.declined)
	}
	if c.Action != Refuse && s.undecoded != nil {
		p.Unknown = append(p.Unknown, "the object-first records that an election has found only on a node's disk, or "+
			"that only released WAL objects have, so copy wal/data/ before you start the nodes; the database's record of "+
			"elections and accepted losses is unreadable: "+s.undecoded.Error())
	}
	if c.Action != Refuse && s.mayHaveDiverged {
		p.Notes = append(p.Notes, unknownRollbackNote)
	}
	return p
}

func (s *Survey) diskFinding() Finding {
	switch {
	case s.Shared:
		return s.clusterDisksFinding()
	case !s.Logs:
		return Finding{"disk", "empty", "no partition is in " + s.site.Dir}
	}
	return Finding{"disk", "intact", human.Count(len(s.logs.Logs), "partition")}
}

func (s *Survey) databaseFinding(c Choice) Finding {
	f := Finding{Store: "database"}
	switch age := s.sourceOf(c).age; {
	case s.Database == DatabaseLost:
		f.State = "missing"
	case s.Database == DatabaseCorrupt:
		f.State, f.Detail = "corrupt", s.fault
	case s.Database == DatabaseOutdated:
		f.State, f.Detail = "older", s.fault
	case len(age.Second) > 0:
		f.State, f.Detail = "older", age.Second[0]
	case s.sourceOf(c).unlisted != "":
		f.State, f.Detail = "older", s.sourceOf(c).unlisted
	default:
		f.State, f.Detail = "intact", human.Count(len(s.state.Topics), "topic")
	}
	return f
}

const lostClaimDetail = "it has lost its claim"

func (s *Survey) bucketFinding() Finding {
	f := copyFinding("bucket", s.Bucket, s.bucket)
	reasons := slices.Concat(s.bucket.age.First, s.copies.First)
	if len(reasons) > 0 && (f.State == "intact" || f.Detail == lostClaimDetail) {
		f.Detail = reasons[0]
		switch s.copies.Order {
		case compare.Diverged:
			f.State = "diverged"
		case compare.Forgotten:
			f.State = "unknown"
		default:
			f.State = "older"
		}
	}
	return f
}

func copyFinding(store string, c Copy, b surveyed) Finding {
	switch {
	case c.State == Empty && b.Source == nil:
		return Finding{store, "missing", b.url}
	case c.State == Empty:
		return Finding{store, "empty", b.url}
	case c.Foreign:
		return Finding{store, "foreign", "it holds cluster " + cmp.Or(b.cluster(), "(unknown)")}
	case c.State == Bare:
		return Finding{store, "damaged", "it has records, but no metadata"}
	case c.State == Round && len(b.Backup.Lacking) > 0:
		return Finding{store, "damaged", fmt.Sprintf("its round of %s lacks %s",
			stamp(b.Backup.At), human.Count(len(b.Backup.Lacking), "object"))}
	case c.State == Round:
		return Finding{store, "complete", "a backup as of " + stamp(b.Backup.At)}
	case len(b.journal.Damaged) > 0:
		return Finding{store, "damaged", b.journal.Damaged[0]}
	case c.Unclaimed:
		return Finding{store, "damaged", lostClaimDetail}
	case store == "backup":
		return Finding{store, "live", "it has been promoted"}
	case b.journal.Snapshot == "":
		return Finding{store, "damaged", "it has no metadata snapshot"}
	}
	return Finding{store, "intact", "last snapshot at " + stamp(b.journal.At)}
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
