package recovery

// A survey gathers the Facts. It only reads, and a store that it cannot reach is an error, never a loss.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

const opRecover = "recover"

// Site locates the stores of an installation. The caller keeps ownership of those that are open.
type Site struct {
	// A single node has a data directory, and the machine of a cluster may have one.
	FS  fsys.FS
	Dir string
	// In a cluster, Disk describes it as the directory of Node. It has no ID if it is empty, and is nil if it is unknown.
	Node tiers.NodeID
	Disk *cluster.Disk
	// HasDirs means that a single node has partition directories, including those that were set aside.
	HasDirs bool
	// LastLocation is the stale.Location of the bucket that it last used, or "".
	LastLocation string
	// Defaults are the topic settings of the configuration.
	Defaults map[string]string

	// A cluster has these databases. Each is nil if it is not given or has no tables.
	Shared             bool
	Database, Previous cluster.Store

	// A bucket that is missing is nil, and a backup that is not given has no URL.
	Bucket, Backup       remote.Bucket
	BucketURL, BackupURL string // without secrets
}

// Survey holds the Facts of a Site, and the evidence for a Plan.
type Survey struct {
	Facts
	site Site

	disk   *watchedFS
	logs   compare.Store
	starts []string
	ranOn  *compare.Claim

	store      control.Store // the surviving database, if it can be read
	state      control.State // without segments
	uploaded   map[tiers.PartitionID]tiers.Offset
	inWAL      map[tiers.PartitionID]wal.StoredLog
	elected    map[acceptedloss.History]tiers.Offset     // the last continuation of each log
	commits    int64                                     // the entries of its write-ahead log
	unfinished map[tiers.PartitionID]tiers.RemoteSegment // the last row of an upload in progress
	members    cluster.Inspection
	previous   bool   // store is Site.Previous
	fault      string // why the database is corrupt or outdated
	marked     bool   // an earlier recovery or take-over has not ended
	tailMarked bool   // that recovery has left a TailsFile

	pending Pending // of a cluster, if it is marked

	onlyOnDisk []string // what the logs have and the database lacks
	undecoded  error    // why elected is unknown

	bucket, backup  surveyed
	copies          compare.Result // of the bucket with the backup
	mayHaveDiverged bool           // the same two, because the claim has lost its marks
	declined        Plan           // see Refill.declined

	// What counting the losses has found.
	absent    int  // segments that have a row, and are not in the bucket
	absentWAL bool // the bucket lacks WAL objects whose records are in no segment
	behind    int  // partitions whose local log ends too early
	tailLost  bool // classic partitions may have lost their newest records

	beyondWAL []string // the object-first topics with local records whose commits are lost
	rewinds   []string // describes the groups that are beyond the end of a single node's log
	untrimmed []string // describes the records that return from below the start of a single node's log
}

// surveyed is the evidence about the bucket or the backup.
type surveyed struct {
	*backup.Source
	url     string
	claim   control.ClaimRecord
	outline control.State
	journal control.JournalReport
	age     compare.Result // relative to the database

	unlisted string // see Copy.Unlisted
	left     departure
	progress compare.Progress // without uploads
}

func (b surveyed) cluster() string { return cmp.Or(b.claim.Cluster, b.outline.Cluster) }

func (s *Survey) sourceOf(c Choice) surveyed {
	if c.FromBackup {
		return s.backup
	}
	return s.bucket
}

// UsesPrevious reports whether the surviving database of a cluster is its previous one.
func (s *Survey) UsesPrevious() bool { return s.previous }

// Outdated returns why a cluster's database is older than a disk, if the source of a choice is no newer.
func (s *Survey) Outdated(c Choice) string {
	if s.Shared && s.Database == DatabaseOutdated && s.Source(c).Age != compare.Newer {
		return s.fault
	}
	return ""
}

// Inspect surveys a site. The caller must close the Survey before it changes anything.
func Inspect(ctx context.Context, site Site) (*Survey, error) {
	s := &Survey{Shared: site.Shared, Logs: site.Shared || site.HasDirs, site: site}
	s.members.State = new(cluster.State)
	if err := s.inspect(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close releases a single node's database.
func (s *Survey) Close() {
	if s.store != nil && !s.Shared {
		_ = s.store.Close() // it was only read
	}
	s.store = nil
}

func (s *Survey) inspect(ctx context.Context) (err error) {
	if s.Shared {
		err = s.inspectCluster(ctx)
	} else {
		err = s.inspectNode(ctx)
	}
	if err != nil || s.Running {
		return err
	}
	if !s.Shared || s.site.Disk != nil {
		if s.ranOn, err = ReadHistory(s.site.FS, s.site.Dir); err != nil {
			return err
		}
	}
	s.bucket.url, s.backup.url = s.site.BucketURL, s.site.BackupURL
	if s.Bucket, err = s.inspectCopy(ctx, s.site.Bucket, &s.bucket); err != nil || s.backup.url == "" {
		return err
	}
	if s.Backup, err = s.inspectCopy(ctx, s.site.Backup, &s.backup); err != nil {
		return err
	}
	if s.Bucket.State < Live || s.Backup.State < Live {
		return nil
	}
	s.Backup.Foreign = s.Backup.Foreign || s.backup.cluster() != s.bucket.cluster()
	starts, err := judgeProgress(ctx, s.bucket, s.judgeStarts)
	if err != nil {
		return err
	}
	s.mayHaveDiverged = starts == compare.Unknown || starts == compare.Forgotten
	s.copies, err = compareCopies(ctx, s.bucket, s.backup, starts)
	s.BucketAge = s.copies.Order
	return err
}

func (s *Survey) inspectNode(ctx context.Context) (err error) {
	files, dir := s.site.FS, s.site.Dir
	if s.Running = local.InUse(files, dir); s.Running {
		return nil
	}
	s.disk = &watchedFS{FS: files}
	if s.logs, err = Logs(s.disk, dir); err != nil || s.disk.failure != nil {
		return cmp.Or(err, s.disk.err())
	}
	s.starts, _ = ReadStarts(files, dir) // a corrupt file proves as little as a missing one
	s.marked = IsMarked(files, dir)
	s.tailMarked = s.marked && s.hasFile(TailsFile)
	if _, err := files.Stat(dir + "/" + ControlFile); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if s.store, err = openUnchanged(files, dir+"/"+ControlFile); err == nil {
		err = s.readDatabase(ctx)
	}
	if err != nil {
		return s.rejectDatabase(ctx, err)
	}
	s.onlyOnDisk = s.newerOnDisk()
	s.noteOutdated(slices.Concat(s.onlyOnDisk, s.laterRecords(), s.unrecordedEvictions()))
	for id, p := range partitionsOf(s.state) {
		end, _ := s.localEnd(id, p.Gen)
		s.ShortLogs = s.ShortLogs || max(end, p.LogStart) < s.uploaded[id]
	}
	return s.disk.err()
}

func (s *Survey) hasFile(name string) bool {
	_, err := s.site.FS.Stat(s.site.Dir + "/" + name)
	return err == nil
}

// rejectDatabase records that a single node's database is corrupt, unless cause shows only that it is inaccessible.
func (s *Survey) rejectDatabase(ctx context.Context, cause error) error {
	kind := tiers.KindOf(cause)
	if s.Shared || ctx.Err() != nil || errors.Is(cause, fs.ErrPermission) ||
		kind == tiers.UnsupportedVersion || kind == tiers.RemoteUnavailable {
		return cause
	}
	s.Close()
	s.Database, s.state, s.uploaded, s.inWAL = DatabaseCorrupt, control.State{}, nil, nil
	s.fault = advice.Cause(cause).Error()
	return nil
}

// noteOutdated records the evidence, if there is any, that the database lacks changes.
func (s *Survey) noteOutdated(evidence []string) {
	if len(evidence) > 0 && s.Database == DatabaseUsable {
		s.Database, s.fault = DatabaseOutdated, evidence[0]
	}
}

// readDatabase reads s.store, which counts as lost if it has never held a cluster.
func (s *Survey) readDatabase(ctx context.Context) error {
	s.uploaded, s.unfinished = map[tiers.PartitionID]tiers.Offset{}, map[tiers.PartitionID]tiers.RemoteSegment{}
	err := control.ScanState(ctx, s.store, func(st control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		s.state = st
		partitions := partitionsOf(st)
		for row, err := range rows {
			if err != nil {
				return err
			}
			switch {
			case row.Gen != partitions[row.Partition].Gen:
			case row.State == tiers.CopyFinished:
				s.uploaded[row.Partition] = max(s.uploaded[row.Partition], row.End)
			case row.State == tiers.CopyStarted:
				s.unfinished[row.Partition] = row
			}
		}
		return st.Valid()
	})
	if err != nil {
		return err
	}
	if s.state.Rev == 0 && s.state.Snapshots == 0 && len(s.state.Topics) == 0 {
		s.Close()
		s.state = control.State{}
		return nil
	}
	s.Database = DatabaseUsable
	store, ok := s.store.(control.SealStore)
	if !ok {
		return nil
	}
	checkpoint, entries, err := store.ReadWAL(ctx, 0)
	if err != nil {
		return err
	}
	if s.inWAL, err = wal.StoredLogs(checkpoint, entries); tiers.KindOf(err) == tiers.StorageFailed {
		s.Close()
		s.Database, s.state, s.uploaded = DatabaseCorrupt, control.State{}, nil
		s.fault = "the index of its write-ahead log cannot be decoded"
		return nil
	}
	for id, p := range partitionsOf(s.state) { // the WAL learns of a purge only from the next leader
		if log, ok := s.inWAL[id]; ok && log.Gen < p.Gen {
			s.inWAL[id] = wal.StoredLog{Gen: p.Gen, Seal: p.Seal}
		}
	}
	s.commits, _ = wal.LastStored(checkpoint, entries) // StoredLogs has decoded them
	s.noteOutdated(s.unrecordedSeals())
	return err
}

func partitionsOf(st control.State) map[tiers.PartitionID]control.Partition {
	all := map[tiers.PartitionID]control.Partition{}
	for _, t := range st.Topics {
		for _, p := range t.Partitions {
			all[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p
		}
	}
	return all
}

func (s *Survey) inspectCluster(ctx context.Context) error {
	for i, store := range []cluster.Store{s.site.Database, s.site.Previous} {
		if store == nil {
			continue
		}
		record, err := store.ReadCluster(ctx)
		if err != nil {
			return err
		}
		members, err := cluster.Inspect(record)
		if err != nil {
			return err
		}
		if len(members.Leased()) > 0 {
			s.Running, s.members = true, members
			return nil
		}
		if s.Database != DatabaseLost || len(members.Nodes) == 0 && members.Claim.Generation == 0 && record.Rev == 0 {
			continue
		}
		s.store, s.members, s.previous, s.Occupied = store, members, i == 1, i == 0
		if err := s.readDatabase(ctx); err != nil {
			return err
		}
	}
	if s.store == nil {
		return nil
	}
	if s.members.Halted != "" {
		s.Database, s.fault = DatabaseOutdated, "it has lost commits: "+s.members.Halted
	}
	pending, err := ReadPending(ctx, s.store)
	if err != nil {
		return err
	}
	s.marked, s.pending = pending != nil, *cmp.Or(pending, &Pending{})
	s.NodesAway = s.members.Halted == "" && len(s.members.AwaySinceRollback(s.site.Node, s.site.Disk)) > 0
	err = s.inspectLocalReplicas()
	s.inspectElections()
	return err
}

func (s *Survey) inspectCopy(ctx context.Context, b remote.Bucket, found *surveyed) (c Copy, err error) {
	if b == nil {
		return Copy{State: Empty}, nil
	}
	if c.State, err = found.read(ctx, b); err != nil || c.State == Empty {
		return c, err
	}
	c.Holder, c.Unclaimed = s.holder(found.claim), c.State != Round && found.claim.Instance == ""
	if id := found.cluster(); s.store != nil && id != "" && id != s.state.Cluster {
		if c.Foreign = s.Shared || c.Holder > SameLine || found.claim.Instance == ""; c.Foreign {
			return c, nil
		}
		// This directory has run that cluster, so its database is the stranger.
		cause := fmt.Errorf("it does not belong to cluster %s, and may have been copied without %s-wal", id, ControlFile)
		if err := s.rejectDatabase(ctx, cause); err != nil {
			return c, err
		}
	}
	if c.State == Bare && s.store != nil {
		if c.Foreign, err = s.sharesNoTopic(ctx, found); err != nil {
			return c, err
		}
	}
	claimed := c.State == Live && strings.HasPrefix(found.claim.Instance, "rebuild-")
	if s.store != nil {
		if err := s.compareWithDatabase(ctx, found, s.scope(c, found, claimed)); err != nil {
			if err := s.rejectDatabase(ctx, err); err != nil {
				return c, err
			}
		}
		c.Age, c.Unlisted = found.age.Order, found.unlisted != ""
	}
	if err := s.inspectHistory(ctx, found); err != nil {
		return c, err
	}
	c.Left = found.left.order.KeepsApart()
	if c.State == Live && c.Age == compare.Older {
		if c.Released, err = s.hasReleased(ctx, found); err != nil {
			return c, err
		}
	}
	refilled := s.site.BackupURL != "" && c.State != Round && (c.State == Bare || c.Age == compare.Older)
	notNewer := c.State == Live && (c.Age == compare.Same || c.Age == compare.Older)
	if (notNewer || refilled) && s.Database == DatabaseUsable && !c.Unlisted {
		why, err := s.findUnlisted(ctx, found, !refilled && c.Age == compare.Same)
		if err != nil {
			return c, err
		}
		c.Unlisted, found.unlisted = why != "", why
	}
	if s.Shared {
		c.Interrupted = claimed && !s.Occupied
	} else {
		installed := found.claim.Released && c.Age == compare.Same && !s.hasFile(ControlFile+RebuiltSuffix)
		c.Interrupted = claimed && c.Holder == Ours && !installed
	}
	return c, nil
}

// compareWithDatabase sets the age of a bucket. Segments without a row may have been copied from the backup, so if one
// is given, they alone do not make a database outdated. It then still has the newest of all other facts.
func (s *Survey) compareWithDatabase(ctx context.Context, b *surveyed, scope compare.Scope) (err error) {
	b.age, err = stale.Compare(ctx, b, s.store, scope)
	if err != nil || b.age.Order != compare.Newer || s.site.BackupURL == "" || s.Database != DatabaseUsable {
		return err
	}
	scope.Unregistered = false
	age, err := stale.Compare(ctx, b, s.store, scope)
	if err == nil && (age.Order == compare.Same || age.Order == compare.Older) {
		b.age, b.unlisted = age, b.age.Second[0]
	}
	return err
}

// read examines a bucket, or the last round of a backup.
func (b *surveyed) read(ctx context.Context, bucket remote.Bucket) (CopyState, error) {
	_, _, err := control.ReadClaim(ctx, bucket)
	marked := errors.Is(err, control.ErrMarked)
	switch {
	case errors.Is(err, remote.ErrNoBucket):
		return Empty, nil
	case err != nil && !marked:
		return 0, unreachable(b.url, err)
	}
	refusal := err
	if b.Source, err = backup.Open(ctx, bucket); err != nil {
		return 0, err
	}
	if marked && b.Backup == nil { // the cluster has moved
		return 0, refusal
	}
	if b.claim, _, err = control.ReadClaim(ctx, b); err == nil {
		b.outline, b.journal, err = control.ReadOutline(ctx, b)
	}
	switch {
	case err != nil:
		return 0, unreachable(b.url, err)
	case marked:
		return Round, nil
	case b.claim.Instance != "" || b.journal.Newest > 0:
		return Live, nil
	}
	for _, prefix := range []string{remote.TopicsPrefix, remote.WALPrefix} {
		for _, err := range b.List(ctx, remote.ListOptions{Prefix: prefix}) {
			return Bare, unreachable(b.url, err)
		}
	}
	return Empty, nil
}

func unreachable(url string, err error) error {
	if err == nil || tiers.KindOf(err) == tiers.CorruptMessage || tiers.KindOf(err) == tiers.UnsupportedVersion {
		return err
	}
	return tiers.E(tiers.RemoteUnavailable, "read", url,
		"%w; a bucket that cannot be read is not known to be lost, so restore the access to it first", err)
}

// sharesNoTopic reports whether a bucket without metadata has segments, but none of the database's topics.
func (s *Survey) sharesNoTopic(ctx context.Context, b *surveyed) (foreign bool, _ error) {
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: remote.TopicsPrefix, Delimiter: "/"}) {
		if err != nil {
			return false, unreachable(b.url, err)
		}
		id, _ := remote.ParseTopicPrefix(o.Key)
		if slices.ContainsFunc(s.state.Topics, func(t control.Topic) bool { return t.ID == id }) {
			return false, nil
		}
		foreign = true
	}
	return foreign, nil
}

func (s *Survey) holder(held control.ClaimRecord) Holder {
	switch {
	case held.Instance == "":
		return Ours
	case s.Shared:
		if s.store == nil {
			return Ours // as for any rebuild into an empty database
		}
		own := s.members.Claim
		if held.Instance == own.Instance || own.Generation == 0 && held.Instance == own.Replaces {
			return Ours
		}
	case slices.Contains(s.starts, held.Instance):
		return Ours
	case slices.Contains(s.starts, held.Line):
		return SameLine
	case len(s.starts) == 0:
		return Unproven
	}
	return Stranger
}

// scope selects at least the evidence by which a start would refuse the bucket.
func (s *Survey) scope(c Copy, b *surveyed, claimed bool) compare.Scope {
	here := stale.Location(b)
	switch {
	case c.State == Round: // it is expected to lack objects, and to have some that were deleted since
		return compare.Scope{Published: math.MaxInt64, NeedsSnapshot: true, Commits: true}
	case claimed && !b.claim.Released:
		return compare.Scope{Published: math.MaxInt64, NeedsSnapshot: true, LastUpload: true, WAL: true}
	case s.Shared:
		moved := s.members.Bucket != "" && s.members.Bucket != here
		return compare.Scope{
			Published: int64(s.members.Published), NeedsSnapshot: true, Unregistered: len(s.members.Nodes) > 0,
			Commits: true, LastUpload: !moved, WAL: true, Objects: moved,
		}
	}
	unclean, moved := !b.claim.Released, s.site.LastLocation != "" && s.site.LastLocation != here && !claimed
	return compare.Scope{
		NeedsSnapshot: c.Holder != Ours, Unregistered: unclean, Commits: true, LastUpload: unclean,
		WAL: unclean && !claimed || moved, Objects: moved,
	}
}
