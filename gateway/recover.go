package gateway

// Recover is a planner in front of Rebuild and the take-over. Package recovery decides, and this file acts.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

// RecoveryPlan describes what Recover has found, what it does about that, and what is lost.
type RecoveryPlan = recovery.Plan

// RecoverDeps holds the options and dependencies of Recover. All fields are optional.
type RecoverDeps struct {
	// Backup is the URL of a backup. It is opened with the settings of Config.Bucket, whose place it may take.
	Backup string
	// PreviousControl is the URL of a cluster's surviving database, if Config.Control names an empty one.
	PreviousControl string
	DryRun          bool
	// Confirm, if set, can end a recovery before its first change, by returning an error.
	Confirm func(*RecoveryPlan) error
	// Progress, if set, is updated during a rebuild.
	Progress *rebuild.Progress

	FS            fsys.FS          // nil: the operating system's file system
	Store         control.Store    // a cluster's database; nil: opened from Config.Control
	PreviousStore control.Store    // nil: opened from PreviousControl
	Bucket        remote.Bucket    // nil: opened from Config.Bucket
	BackupBucket  remote.Bucket    // nil: opened from Backup
	Log           hclog.Logger     // nil: nothing is logged
	Now           func() time.Time // nil: time.Now
}

// Recover compares the data directory, the control database, the bucket and a backup, and prepares them so that the
// next Start serves every record that survives. It deletes nothing, accepts no loss, and can be repeated after any
// interruption. A refusal has the kind Conflict, and comes with a plan that has only the findings.
func Recover(ctx context.Context, c Config, d RecoverDeps) (*RecoveryPlan, error) {
	base := Deps{FS: d.FS, Log: d.Log, Now: d.Now, Registry: prometheus.NewRegistry()}.withDefaults()
	d.FS, d.Log, d.Now = base.FS, base.Log, base.Now
	r := &recoverer{c: c, d: d}
	defer func() {
		for _, release := range r.opened {
			_ = release() // every change is durable by now
		}
	}()
	site, err := r.open(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.choose(ctx, site); err != nil {
		return nil, err
	}
	defer r.survey.Close()
	refill, err := r.survey.FindRefill(ctx, r.choice)
	switch {
	case err != nil:
		return nil, err
	case refill != nil:
		return r.refillFirst(ctx, site, refill)
	}
	return r.apply(ctx)
}

// choose surveys a site. If it succeeds, the caller must close r.survey.
func (r *recoverer) choose(ctx context.Context, site recovery.Site) (err error) {
	if r.survey, err = recovery.Inspect(ctx, site); err != nil {
		return err
	}
	if r.choice = recovery.Choose(r.survey.Facts); r.choice.FromBackup {
		r.c.Bucket, r.d.Bucket = r.d.Backup, r.d.BackupBucket
	}
	return nil
}

// apply plans the chosen recovery, and performs it unless this is a dry run.
func (r *recoverer) apply(ctx context.Context) (_ *RecoveryPlan, err error) {
	switch r.choice.Action {
	case recovery.Refuse:
		return r.survey.Findings(r.choice), r.refuse()
	case recovery.Rebuild:
		err = r.rebuild(ctx)
	default:
		err = r.keepDatabase(ctx)
	}
	return r.plan, err
}

// recoverer is one run of Recover. Once it has chosen, c and d have the bucket that the nodes will use.
type recoverer struct {
	c      Config
	d      RecoverDeps
	opened []func() error

	survey *recovery.Survey
	choice recovery.Choice
	plan   *RecoveryPlan
	// onlyCopies means that a preview has found a loss which the operator must accept after the copy.
	onlyCopies bool
}

// open opens the stores without changing them.
func (r *recoverer) open(ctx context.Context) (site recovery.Site, err error) {
	site = recovery.Site{FS: r.d.FS, Dir: r.c.DataDir, Shared: r.c.Control != "", Defaults: r.c.Topics.Defaults}
	if site.Shared {
		site.Node, site.Disk = r.localDisk()
		site.Database, err = r.openDatabase(ctx, r.c.Control, r.d.Store)
		if err == nil && (r.d.PreviousControl != "" || r.d.PreviousStore != nil) {
			site.Previous, err = r.openDatabase(ctx, r.d.PreviousControl, r.d.PreviousStore)
		}
	} else {
		err = r.openDirectory(ctx, &site)
	}
	if err != nil {
		return site, err
	}
	if site.Bucket, site.BucketURL, err = r.openBucket(ctx, r.c.Bucket, &r.d.Bucket); err != nil {
		return site, err
	}
	if r.d.Backup != "" || r.d.BackupBucket != nil {
		site.Backup, site.BackupURL, err = r.openBucket(ctx, r.d.Backup, &r.d.BackupBucket)
	}
	return site, err
}

// localDisk returns the node of this machine and its data directory, or nil if there is none or it is unreadable.
// Only an empty directory shows a lost disk, because the command can also run on a machine that is no node.
func (r *recoverer) localDisk() (tiers.NodeID, *cluster.Disk) {
	if _, err := r.d.FS.Stat(r.c.DataDir); err != nil {
		return 0, nil
	}
	id := identity{Node: r.c.NodeID}
	raw, err := fsys.ReadFile(r.d.FS, r.c.DataDir+"/"+identityFile)
	if err == nil {
		err = json.Unmarshal(raw, &id)
	}
	if r.c.DataDir == "" || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	claim, _ := recovery.ReadHistory(r.d.FS, r.c.DataDir) // the check of the histories reports an unreadable one
	return tiers.NodeID(id.Node), &cluster.Disk{ID: id.Disk, Stamp: id.Stamp, Witness: id.Witness, Claim: claim}
}

func (r *recoverer) openDirectory(ctx context.Context, site *recovery.Site) error {
	n := &Node{c: r.c, d: Deps{FS: r.d.FS}}
	if err := errors.Join(checkForeign("recover", r.d.FS, site.Dir), n.checkNotMember(ctx)); err != nil {
		return err
	}
	entries, err := r.d.FS.ReadDir(site.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return tiers.E(tiers.StorageFailed, "recover", site.Dir, "%w", err)
	}
	site.HasDirs, site.LastLocation = slices.ContainsFunc(entries, OfPartition), n.lastLocation()
	return nil
}

// openDatabase returns nil for a database without tables.
func (r *recoverer) openDatabase(ctx context.Context, address string, given control.Store) (cluster.Store, error) {
	if given != nil {
		store, ok := given.(cluster.Store)
		if !ok {
			return nil, tiers.E(tiers.InvalidConfig, "recover", "", "the control database store does not support clusters")
		}
		return store, nil
	}
	store, initialized, err := postgres.Inspect(ctx, address)
	if err != nil {
		return nil, err
	}
	r.opened = append(r.opened, store.Close)
	if !initialized {
		return nil, nil
	}
	return store, nil
}

// openBucket opens *b unless it is given. It returns the bucket with retries, or nil if its directory is missing.
func (r *recoverer) openBucket(ctx context.Context, address string, b *remote.Bucket) (remote.Bucket, string, error) {
	name := address
	if !strings.HasPrefix(address, "dir:") { // a path is literal, and must not be escaped
		name = redactURL(address)
	}
	if *b == nil {
		c := r.c
		c.Bucket = address
		opened, err := openConfigured(ctx, c, dir.Options{Unchanged: true})
		switch {
		case errors.Is(err, dir.ErrNotBucket), errors.Is(err, remote.ErrNoBucket):
			return nil, name, nil
		case err != nil:
			return nil, name, err
		case opened == nil:
			return nil, name, tiers.E(tiers.InvalidConfig, "recover", "", "no bucket is configured")
		}
		*b, r.opened = opened, append(r.opened, opened.Close)
	}
	if address == "" {
		name = (*b).String()
	}
	return remote.WithRetry(*b, remote.RetryOptions{}), name, nil
}

// refuse returns the refusal, with the next command if that differs only in its databases.
func (r *recoverer) refuse() error {
	err := r.survey.Refusal(r.choice)
	old := redactControl(r.c.Control)
	fresh, unparsed := url.Parse(old)
	if r.choice.Refusal != recovery.NeedsEmptyDatabase || unparsed != nil {
		return err
	}
	query := fresh.Query()
	query.Set("search_path", "strandline_"+r.d.Now().UTC().Format("20060102_150405"))
	fresh.RawQuery = query.Encode()
	return advice.Next("recover --control='"+fresh.String()+"' --previous-control='"+old+"'", err)
}

// confirm returns nil if the plan may be applied.
func (r *recoverer) confirm() error {
	r.survey.Close()
	if r.d.Confirm == nil {
		return nil
	}
	return r.d.Confirm(r.plan)
}

// keepDatabase recovers with the database as it is.
func (r *recoverer) keepDatabase(ctx context.Context) (err error) {
	takeOver := r.choice.Action == recovery.TakeBucket
	if r.plan, err = r.survey.PlanStart(ctx, r.choice); err != nil || r.d.DryRun || !takeOver && !r.survey.Unmarked() {
		return err
	}
	if err := r.confirm(); err != nil {
		return err
	}
	if r.survey.UsesPrevious() {
		r.c.Control, r.d.Store = r.d.PreviousControl, r.d.PreviousStore
	}
	switch {
	case !takeOver && !r.survey.Shared:
		err = r.markDirectory(false)
	case !takeOver:
		err = r.storePending(ctx, r.survey.Pending(""))
	case r.survey.Shared:
		err = r.storePending(ctx, r.survey.Pending(stale.Location(r.d.Bucket)))
	default:
		err = r.takeOver(ctx)
	}
	r.plan.Applied = err == nil
	return err
}

// takeOver runs a single node's start with Deps.TakeOver up to its first snapshot, which makes the bucket current.
// The markers that those steps leave make the next start upload and check the records.
func (r *recoverer) takeOver(ctx context.Context) (err error) {
	if err := r.markDirectory(false); err != nil {
		return err
	}
	d := Deps{FS: r.d.FS, Bucket: r.d.Bucket, Log: r.d.Log, Now: r.d.Now, TakeOver: true}
	n := &Node{c: r.c, d: d.withDefaults()}
	n.c.AutoRebuild, n.c.CacheDiskBytes = false, 0
	for _, step := range []step{n.openDisk, n.openBucket, n.openClock, n.openStore, n.takeClaim, n.openSession} {
		if err = step(ctx); err != nil {
			break
		}
	}
	n.closedCleanly = err == nil
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.c.DrainTimeout)
	defer cancel()
	return errors.Join(err, n.unwind(cleanup))
}

func (r *recoverer) storePending(ctx context.Context, p recovery.Pending) error {
	if r.d.Store != nil {
		return p.Store(ctx, r.d.Store)
	}
	store, err := openPostgres(ctx, r.c, r.d.Now)
	if err != nil {
		return err
	}
	return errors.Join(p.Store(ctx, store), store.Close())
}

func (r *recoverer) rebuild(ctx context.Context) error {
	r.survey.Close()
	rep, err := Rebuild(ctx, r.c, RebuildDeps{
		DryRun: r.d.DryRun, InPlace: r.choice.InPlace, Promote: r.choice.Promote, KeepDatabase: r.choice.KeepDatabase,
		TakeOver:        r.survey.Source(r.choice).Holder > recovery.SameLine, // the choice has allowed that
		PreviousControl: r.d.PreviousControl, PreviousStore: r.d.PreviousStore, Progress: r.d.Progress, Confirm: r,
		FS: r.d.FS, Store: r.d.Store, Bucket: r.d.Bucket, Log: r.d.Log, Now: r.d.Now,
		recovering: true, survey: r.survey, outdated: r.survey.Outdated(r.choice),
		lostMoves: r.survey.LostMoves(r.choice),
	})
	switch {
	case advisesRebuild(err):
		refusal := r.completeAdvice(err)
		if r.plan, err = r.survey.PlanRebuild(r.choice, &rep); err != nil { // a preview needs the losses
			return err
		}
		return refusal
	case err != nil:
		return err
	case r.d.DryRun:
		r.plan, err = r.survey.PlanRebuild(r.choice, &rep)
		return err
	case r.survey.Shared:
		err = r.storePending(ctx, recovery.Pending{Rebuilt: true})
	}
	r.plan.Rebuild, r.plan.Applied = &rep, err == nil
	final, unplanned := r.survey.PlanRebuild(r.choice, &rep) // the pass with the claim can find more
	r.plan.Extend(final)
	return errors.Join(err, unplanned)
}

// advisesRebuild reports whether err is the refusal to rebuild without part of the write-ahead log.
func advisesRebuild(err error) bool { return strings.HasPrefix(advice.Command(err), "rebuild ") }

// completeAdvice gives the rebuild that an error advises the flags that the choice implies.
func (r *recoverer) completeAdvice(err error) error {
	command := advice.Command(err)
	if r.choice.KeepDatabase {
		err = fmt.Errorf("%w; that rebuild takes the topics and settings from the bucket, not from the database", err)
	}
	found := r.survey.Findings(r.choice)
	for _, line := range slices.Concat(found.Unknown, found.Notes) { // what only the backup has
		err = fmt.Errorf("%w\nnote: %s", err, line)
	}
	if r.d.PreviousControl != "" && r.choice.InPlace {
		command += " --previous-control='" + redactControl(r.d.PreviousControl) + "'"
	}
	if r.choice.InPlace && r.survey.Source(r.choice).Holder > recovery.SameLine {
		command += " --take-over"
	}
	if r.choice.FromBackup {
		command += " --bucket='" + found.Bucket + "'"
	}
	return advice.Next(command, err)
}

// ConfirmRebuild plans from the rebuild's read-only pass, and prepares a single node's data directory.
func (r *recoverer) ConfirmRebuild(rep rebuild.Report) (err error) {
	if r.plan, err = r.survey.PlanRebuild(r.choice, &rep); err != nil {
		return err
	}
	if err := r.confirm(); err != nil || r.survey.Shared {
		return err
	}
	return r.markDirectory(!r.choice.InPlace)
}

// markDirectory makes a single node's next start finish the recovery. It also makes way for a new database if asked to.
func (r *recoverer) markDirectory(newDatabase bool) error {
	disk, err := local.OpenDisk(r.d.FS, r.c.DataDir, r.d.Log)
	if errors.Is(err, fsys.ErrLocked) {
		return inUse(r.c.DataDir)
	}
	if err != nil {
		return err
	}
	err = r.survey.MarkDirectory(r.d.Now())
	if err == nil && newDatabase {
		err = recovery.SetDatabaseAside(r.d.FS, r.c.DataDir, r.d.Now())
	}
	return errors.Join(err, disk.Close())
}
