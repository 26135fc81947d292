package plan

// Every history of two replicas in three leader epochs with up to four uploads, and every way of losing
// them. The model below works on whole logs, record by record, and shares no code with the judge.

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// A log is written as the epoch of each record, so "002" has two records of epoch 0 and one of epoch 2.
const maxRecords, maxUploads = 3, 4

// upload is a segment with the records log[base:], which the leader of an epoch uploaded.
type upload struct {
	leader, base int
	log          string // up to the end of the segment
	left         remains
}

// remains is what is left of an upload.
type remains byte

const (
	everything  remains = '='
	onlyObjects remains = 'o' // the database is lost, and its snapshot predates the upload
	onlyRow     remains = 'r'
	onlyMeta    remains = 'm' // the metadata object
)

func (u upload) lostRecords() bool { return u.left == onlyRow || u.left == onlyMeta }

// String writes leader 2's intact upload of the last two records of "002" as 2:0[02]=.
func (u upload) String() string {
	return fmt.Sprintf("%d:%s[%s]%c", u.leader, u.log[:u.base], u.log[u.base:], u.left)
}

func parseUploads(text string) (uploads []upload) {
	for field := range strings.FieldsSeq(text) {
		before, rest, _ := strings.Cut(field[2:], "[")
		own, left, _ := strings.Cut(rest, "]")
		uploads = append(uploads, upload{int(field[0] - '0'), len(before), before + own, remains(left[0])})
	}
	return uploads
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name, uploads string
		served        string // - is a gap
		loss          bool
	}{
		{"one leader", "0:[0]= 0:0[00]=", "000", false},
		{"an unclean election", "0:[000]= 1:0[1]=", "01", false},
		{"an election that restores older records", "0:[0]= 1:0[1]= 2:0[00]=", "000", false},
		{"the same without the database", "0:[0]o 1:0[1]o 2:0[00]o", "000", false},
		{"the discarded log is longer", "0:[0]= 1:0[11]= 2:0[0]=", "00", false},
		{"and has lost its end", "0:[0]= 1:0[11]r 2:0[0]=", "00", false},
		{"a later leader's repair discards nothing", "0:[0]r 1:0[11]= 2:[0]=", "011", false},
		{"only metadata shows where an epoch began", "0:[0]= 1:01[1]= 2:0[0]=", "00", false},
		{"or that it began later", "0:[0]= 1:00[1]= 2:0[0]=", "001", false},
		{"a lost segment still discards", "0:[0]= 1:0[1]= 2:0[00]r", "0--", true},
		{"and hides no surviving one", "0:[00]= 2:[002]r", "00-", true},
		{"a lost duplicate still discards", "0:[000]= 1:0[1]= 2:0[0]r", "000", false},
		{"so does a redundant one", "0:[000]= 1:[01]= 2:0[0]o", "000", false},
		{"also if the discarded segment is still needed", "0:0[00]= 1:[01]= 2:0[0]r", "000", false},
		{"or if the end of the log is lost too", "0:0[00]r 1:[001]= 2:00[0]r", "00-", true},
		{"an earlier segment shows where a lost one diverged", "0:[000]r 1:0[1]= 1:01[1]r 2:0[0]=", "-0-", true},
	} {
		uploads := parseUploads(c.uploads)
		if got := rebuilt(evidenceOf(uploads)); got.served != c.served || got.loss != c.loss || got.reopened != got.served {
			t.Errorf("%s: %+v, want %q and loss %t", c.name, got, c.served, c.loss)
		}
		e := evidenceOf(uploads)
		e.InPlace, e.AcceptLoss = true, true // which changes nothing in place
		if got := rebuilt(e); !sameRecords(got.served, c.served) || !sameRecords(got.reopened, c.served) {
			t.Errorf("%s, in place: %+v, want %q", c.name, got, c.served)
		}
	}
}

// A leader that was elected again may have uploaded nothing, and then have trimmed the discarded segment away.
func TestSegmentThatWasDeletedDiscardsNothing(t *testing.T) {
	e := evidenceOf(parseUploads("0:0[00]= 1:0[1]r"))
	e.LogStart = 2
	if got := rebuilt(e); got != (outcome{served: "--0", reopened: "--0"}) {
		t.Errorf("%+v", got)
	}
}

// Its key contains the base offset, so a repair could not restore the objects under another row.
func TestLostTailKeepsItsRowBesideAnOverlappingSegment(t *testing.T) {
	e := evidenceOf(parseUploads("0:[00]= 1:0[01]r"))
	rulings := slices.Collect(Judge(e).Rulings())
	if got, want := rulings[1].Row, e.Found[1].Segment; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A replica has evicted the start of an uploader's log, and then lost its leader epoch checkpoint.
func TestEvictedEpochsAreThoseOfTheLocalLog(t *testing.T) {
	cases := 0
	for _, uploads := range everySetOfUploads() {
		e := evidenceOf(uploads)
		var rows []tiers.RemoteSegment
		for _, f := range e.Found {
			rows = append(rows, f.Segment)
		}
		bucket := Uploads{Rows: slices.Values(rows), Lineage: func(row tiers.RemoteSegment) tiers.Lineage {
			return e.Found[row.ID[7]-1].Lineage
		}}
		for _, u := range uploads {
			for first := max(1, u.base); first < len(u.log); first++ {
				source, _ := bucket.Preceding(tiers.Offset(first), tiers.LeaderEpoch(u.log[first]-'0'))
				for o := range first {
					epoch := e.Found[source.ID[7]-1].Lineage.EpochFor(tiers.Offset(o))
					if min(byte('0'+epoch), u.log[first]) != u.log[o] { // the caller cuts the later epochs
						t.Fatalf("%v: the first %d records of %s are taken from %+v", uploads, first, u.log, source)
					}
				}
				cases++
			}
		}
	}
	if cases == 0 {
		t.Error("no case was checked")
	}
}

// After a rebuild, the log of each uploader in turn is the only disk.
func TestUploadsOverruleOnlyTheLogsOfEarlierLeaders(t *testing.T) {
	overruled := 0
	for _, uploads := range everySetOfUploads() {
		for i, disk := range uploads {
			others := slices.Delete(slices.Clone(uploads), i, i+1)
			e := evidenceOf(others)
			var rows []tiers.RemoteSegment
			for _, f := range e.Found {
				rows = append(rows, f.Segment)
			}
			bucket := Uploads{Rows: slices.Values(rows), Lineage: func(row tiers.RemoteSegment) tiers.Lineage {
				return e.Found[row.ID[7]-1].Lineage
			}}
			at, ok := bucket.Overrules(LocalLog{
				End: tiers.Offset(len(disk.log)), Lineage: disk.found(i).Lineage, Epoch: tiers.LeaderEpoch(disk.leader),
			})
			history, kept := modelLog(others), disk.log
			if slices.ContainsFunc(others, func(u upload) bool {
				return u.leader > disk.leader && strings.HasPrefix(history, u.log) && !strings.HasPrefix(disk.log, u.log)
			}) {
				for !strings.HasPrefix(history, kept) {
					kept = kept[:len(kept)-1]
				}
				overruled++
			}
			if got := disk.log[:at]; ok && got != kept || !ok && kept != disk.log {
				t.Fatalf("%v: the disk %v is cut at %d (%t), want %q", others, disk, at, ok, kept)
			}
		}
	}
	if overruled == 0 {
		t.Error("no log was overruled")
	}
}

// Here the bucket has no record of the epoch with which the local log begins.
func TestEvictedEpochsWithoutAnUploadOfTheFirstLocalOne(t *testing.T) {
	for _, c := range []struct {
		name, uploads string
		epoch         tiers.LeaderEpoch // at offset 2
		want          int               // the index of the upload
	}{
		{"the latest uploader decides", "0:[00]= 1:0[1]=", 3, 1},
		{"even with an earlier segment", "0:[00]= 1:[11]= 2:[0]=", 3, 0},
		{"but not with a later epoch", "0:[00]= 2:0[2]=", 1, 0},
		{"or with a shorter log", "0:[00]= 1:[1]=", 3, 0},
		{"an empty log follows the bucket", "0:[00]= 1:0[1]= 2:00[0]=", tiers.NoEpoch, 2},
	} {
		e := evidenceOf(parseUploads(c.uploads))
		var rows []tiers.RemoteSegment
		for _, f := range e.Found {
			rows = append(rows, f.Segment)
		}
		if got, _ := (Uploads{Rows: slices.Values(rows)}).Preceding(2, c.epoch); got.ID != rows[c.want].ID {
			t.Errorf("%s: got %+v, want %+v", c.name, got, rows[c.want])
		}
	}
}

func TestEveryHistoryWithEveryLoss(t *testing.T) {
	sets := everySetOfUploads()
	for n, want := range []int{1, 284, 16_160, 235_072, 220_077} {
		t.Run(fmt.Sprint(n, "-uploads"), func(t *testing.T) {
			if n > 2 && testing.Short() {
				t.Skip("too many cases for -short")
			}
			cases := 0
			for _, uploads := range sets {
				if len(uploads) != n {
					continue
				}
				eachLoss(uploads, 0, func() {
					if problem := check(uploads); problem != "" {
						t.Fatalf("%v: %s", uploads, problem)
					}
					cases++
				})
			}
			if cases != want {
				t.Errorf("%d cases, want %d", cases, want)
			}
		})
	}
}

func check(uploads []upload) (problem string) {
	got, want := rebuilt(evidenceOf(uploads)), expected(uploads)
	lostObjects := slices.ContainsFunc(uploads, upload.lostRecords)
	lostRows := slices.ContainsFunc(uploads, func(u upload) bool { return u.left == onlyObjects })
	switch {
	case got.reopened != got.served:
		return fmt.Sprintf("the rebuild reports %q, and a replica then serves %q", got.served, got.reopened)
	case !lostObjects && got.served != want:
		return fmt.Sprintf("the rebuild has %q, want %q", got.served, want)
	case !lostObjects && !lostRows && opened(uploads) != want:
		return fmt.Sprintf("without a rebuild, a replica serves %q, want %q", opened(uploads), want)
	case got.served != want && decidable(uploads):
		return fmt.Sprintf("the rebuild has %+v, want %q", got, want)
	}
	soak := os.Getenv("STRANDLINE_SOAK") != ""
	if len(uploads) > 3 && !soak {
		return ""
	}
	inPlace := evidenceOf(uploads)
	inPlace.InPlace = true
	if kept := rebuilt(inPlace); !sameRecords(kept.served, got.served) || !sameRecords(kept.reopened, got.served) {
		return fmt.Sprintf("in place: %+v, want %q", kept, got.served)
	}
	if len(uploads) > 2 && !soak {
		return ""
	}
	for _, e := range []Evidence{{LogStart: 2}, {AcceptLoss: true}} {
		all := evidenceOf(uploads)
		e.Partition, e.Gen, e.Found = all.Partition, all.Gen, all.Found
		if got := rebuilt(e); got.reopened != got.served {
			return fmt.Sprintf("with log start %d and accepted loss %t: %+v", e.LogStart, e.AcceptLoss, got)
		}
	}
	return ""
}

// sameRecords ignores a lost tail, which a rebuild in place leaves to the disks.
func sameRecords(a, b string) bool { return strings.TrimRight(a, "-") == strings.TrimRight(b, "-") }

// expected is the model.
func expected(uploads []upload) string { return held(modelLog(uploads), uploads) }

// modelLog returns the latest leader's log, extended by any earlier log that has all of it.
func modelLog(uploads []upload) (log string) {
	for leader := 2; leader >= 0; leader-- {
		for _, u := range uploads {
			if u.leader == leader && strings.HasPrefix(u.log, log) {
				log = u.log
			}
		}
	}
	return log
}

// held returns log with a gap at each record that no surviving object has.
func held(log string, uploads []upload) string {
	served := []byte(strings.Repeat("-", len(log)))
	for _, u := range uploads {
		for o := u.base; !u.lostRecords() && o < min(len(u.log), len(log)) && u.log[:o+1] == log[:o+1]; o++ {
			served[o] = log[o]
		}
	}
	return string(served)
}

// decidable reports whether the model's answer is the same whatever preceded each segment that lost its metadata.
func decidable(uploads []upload) bool {
	want := expected(uploads)
	for i, u := range uploads {
		for _, before := range []string{"0", "1", "2", "00", "01", "02", "11", "12", "22"} {
			if u.left != onlyRow || len(before) != u.base || before[u.base-1] > u.log[u.base] {
				continue
			}
			other := slices.Clone(uploads)
			other[i].log = before + u.log[u.base:]
			if expected(other) != want {
				return false
			}
		}
	}
	return true
}

// everySetOfUploads plays all histories, and returns each distinct subset of their uploads.
func everySetOfUploads() [][]upload {
	sets, played := map[string][]upload{}, map[string]bool{}
	var lead func(epoch int, replicas [2]string, uploads []upload)
	var copyLog func(epoch int, log string, uploads []upload, then func([]upload))
	lead = func(epoch int, replicas [2]string, uploads []upload) {
		if epoch == 3 {
			replicas = [2]string{}
		}
		state := fmt.Sprint(epoch, replicas, uploads)
		if played[state] {
			return
		}
		played[state] = true
		if epoch == 3 {
			for subset := range 1 << len(uploads) {
				var left []upload
				for i, u := range uploads {
					if subset>>i&1 == 1 {
						left = append(left, u)
					}
				}
				sets[fmt.Sprint(left)] = left
			}
			return
		}
		for leader := range min(epoch+1, 2) {
			for log := replicas[leader]; len(log) <= maxRecords; log += fmt.Sprint(epoch) {
				// The follower is offline, or truncates to the leader's log and fetches some of it.
				followers := map[string]bool{replicas[1-leader]: true}
				for n := 0; n < len(log) && epoch < 2; n++ {
					followers[log[:n+1]] = true
				}
				copyLog(epoch, log, uploads, func(uploads []upload) {
					for follower := range followers {
						lead(epoch+1, [2]string{log, follower}, uploads)
					}
				})
			}
		}
	}
	// A leader uploads from its first offset that the bucket lacks, with any boundaries. Its first
	// upload may also be the repair of any range.
	copyLog = func(epoch int, log string, uploads []upload, then func([]upload)) {
		then(uploads)
		covered := strings.IndexByte(held(log, uploads)+"-", '-')
		first := len(uploads) == 0 || uploads[len(uploads)-1].leader < epoch
		for base := 0; base <= covered && len(uploads) < maxUploads; base++ {
			for end := base + 1; end <= len(log); end++ {
				if first || base == covered {
					copyLog(epoch, log, append(slices.Clip(uploads), upload{epoch, base, log[:end], everything}), then)
				}
			}
		}
	}
	lead(0, [2]string{}, nil)
	var all [][]upload
	for _, key := range slices.Sorted(maps.Keys(sets)) {
		all = append(all, sets[key])
	}
	return all
}

func eachLoss(uploads []upload, from int, try func()) {
	if from == len(uploads) {
		try()
		return
	}
	losses := []remains{everything, onlyObjects, onlyRow, onlyMeta}
	if len(uploads) > 3 {
		losses = losses[:3] // the cases would take minutes
	}
	for _, uploads[from].left = range losses {
		eachLoss(uploads, from+1, try)
	}
}

// What follows feeds the uploads to the product.

func (u upload) found(i int) Found {
	var lineage tiers.Lineage
	for o, e := range u.log {
		lineage = lineage.Assign(tiers.LeaderEpoch(e-'0'), tiers.Offset(o))
	}
	base, end := tiers.Offset(u.base), tiers.Offset(len(u.log))
	f := found(remote(i+1, base, end-1, lineage.Slice(base, end)), tiers.LeaderEpoch(u.leader), lineage)
	f.HasRecords = true
	switch u.left {
	case everything:
		f.Row = tiers.CopyFinished
	case onlyRow:
		f = Found{Segment: f.Segment, Row: tiers.CopyFinished}
	case onlyMeta:
		named := f.Segment // its key has neither the end nor the epochs
		named.End, named.Epochs = 0, nil
		f = Found{Segment: named, Lineage: f.Lineage, Described: new(f.Segment)}
	case onlyObjects:
	}
	return f
}

func evidenceOf(uploads []upload) Evidence {
	e := Evidence{Partition: tiers.PartitionID{Index: 3}, Gen: 1}
	for i, u := range uploads {
		e.Found = append(e.Found, u.found(i))
	}
	return e
}

type outcome struct {
	served   string // according to the judgment
	reopened string // by a replica that opens with the rows of the rulings
	loss     bool
}

func rebuilt(e Evidence) outcome {
	j := Judge(e)
	out := outcome{loss: len(j.Gaps) > 0}
	for o := range j.LogEnd {
		if o < j.LogStart || j.lacks(o, o+1) {
			out.served += "-"
		} else {
			out.served += fmt.Sprint(j.Lineage.EpochFor(o))
		}
	}
	var rows []tiers.RemoteSegment
	for r := range j.Rulings() {
		out.loss = out.loss || r.Loss
		if r.Row.State != 0 {
			rows = append(rows, r.Row)
		}
	}
	for _, g := range j.Gaps {
		if end := min(g.End, j.LogEnd); e.AcceptLoss && !e.InPlace && max(g.From, j.LogStart) < end {
			empty := found(remote(len(e.Found)+1, g.From, end-1, SegmentLineage(j.Lineage, g.From, end)), 3, j.Lineage)
			empty.Complete = false // it has no records
			e.Found, rows = append(slices.Clip(e.Found), empty), append(rows, empty.Segment)
		}
	}
	if j.Repeat != nil {
		again := e.Found[j.Repeat.ID[7]-1]
		again.Segment.ID[7], again.Segment.CopierEpoch = byte(len(e.Found)+1), j.RepeatEpoch
		e.Found, rows = append(slices.Clip(e.Found), again), append(rows, again.Segment)
	}
	e.LogStart = j.LogStart
	out.reopened = serve(e, rows)
	// The next leader deletes the duplicates, and then loses its disk too.
	index, _ := remoteindex.New(e.Partition, e.Gen, rows)
	if duplicates := index.Unreferenced(); len(duplicates) > 0 && out.reopened == out.served {
		out.reopened = serve(e, slices.DeleteFunc(rows, func(row tiers.RemoteSegment) bool {
			return slices.ContainsFunc(duplicates, func(d tiers.RemoteSegment) bool { return d.ID == row.ID })
		}))
	}
	return out
}

func opened(uploads []upload) string {
	e := evidenceOf(uploads)
	var rows []tiers.RemoteSegment
	for _, f := range e.Found {
		rows = append(rows, f.Segment)
	}
	return serve(e, rows)
}

// serve opens an empty replica on rows, and reads the log like a consumer that skips what it cannot read.
func serve(e Evidence, rows []tiers.RemoteSegment) (served string) {
	objects := func(row tiers.RemoteSegment) Found { return e.Found[row.ID[7]-1] }
	index, err := remoteindex.New(e.Partition, e.Gen, rows)
	if err != nil {
		return err.Error()
	}
	log := Uploads{Rows: index.All(), LogStart: e.LogStart, Lineage: func(row tiers.RemoteSegment) tiers.Lineage {
		if named := objects(row).Segment; row.Base != named.Base || row.CopierEpoch != named.CopierEpoch { // its key differs
			return nil
		}
		return objects(row).Lineage
	}}.history()
	for o := tiers.Offset(0); o < max(log.Bound, e.LogStart); {
		p, where := index.Find(o, log)
		if where != remoteindex.Covered || !objects(p.Segment).Complete {
			served, o = served+"-", o+1
			continue
		}
		for ; o < p.End; o++ {
			served += fmt.Sprint(p.Segment.Epochs.EpochFor(o))
		}
	}
	return served
}
