package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

const bucketCopyHelp = `Makes TARGET a consistent backup of SOURCE while the nodes keep running. It needs no node,
only reads SOURCE, and copies only what has changed. After an interruption, the backup has
its last complete round, and the same command resumes. What the source has deleted leaves
the backup too. The exit status is 1 if the source is damaged.

--move runs a last round with all nodes stopped, retires SOURCE and makes TARGET live.
It refuses a TARGET that expires or archives objects, of which a backup only warns.
--repair gives a running node the segments, modules, data sets and trash that its bucket has lost.
SOURCE is then the backup, and there is no TARGET.

` + bucketURLHelp + `
The prefix SOURCE_ or TARGET_ before AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
AWS_SESSION_TOKEN gives one bucket its own keys. Large segments pass through TMPDIR.`

type bucketCopyFlags struct {
	adminFlags
	buckets                      bucketFlags
	follow, move, repair, create bool
	trustBackup                  bool
	deep, ignoreLifecycle        bool
	interval, lease              time.Duration
	rate                         byteSize
	control                      string
	topics                       []string

	target  remote.Bucket  // without retries, which would hide its settings
	verdict doctor.Verdict // on the target, before the latest round
	printed []string       // the latest findings, which --follow does not repeat
}

func bucketCopyCommand() *cobra.Command {
	var f bucketCopyFlags
	cmd := &cobra.Command{
		Use:   "copy SOURCE TARGET",
		Short: "Back up a live bucket, move it to another store, or repair it from a backup",
		Long:  bucketCopyHelp,
		Example: `  strandline bucket copy 's3://logs/main' dir:/mnt/backup
  strandline bucket copy 's3://logs/main' 's3://backup/main?profile=backup' --follow --rate 50MiB
  strandline bucket copy 's3://logs/main' 's3://new/main?profile=new' --move
  strandline bucket copy dir:/mnt/backup --repair`,
		RunE: f.run,
	}
	f.add(cmd)
	f.buckets.add(cmd)
	fs := cmd.Flags()
	fs.BoolVarP(&f.follow, "follow", "f", false, "repeat until interrupted, also after failures")
	fs.DurationVar(&f.interval, "interval", 5*time.Minute, "with --follow, the time between two rounds")
	fs.Var(&f.rate, "rate", "bytes per second to read from the source, such as 50MiB (default: no limit)")
	fs.DurationVar(&f.lease, "lease", backup.DefaultLease, "how long the backup stays reserved after this process dies")
	fs.BoolVar(&f.create, "create-bucket", false, "create the target's S3 bucket if it does not exist")
	fs.BoolVar(&f.move, "move", false, "retire the source, and make the target the live bucket")
	fs.BoolVar(&f.ignoreLifecycle, "ignore-lifecycle", false,
		"with --move, accept a target that expires or archives objects")
	fs.StringVar(&f.control, "control", "", "with --move, the URL of a cluster's database (default: STRANDLINE_CONTROL)")
	fs.BoolVar(&f.repair, "repair", false, "restore lost segments from the backup SOURCE, through the node at --admin")
	fs.BoolVar(&f.deep, "deep", false, "with --repair, also read every record to find corrupt segments")
	fs.BoolVar(&f.trustBackup, "trust-backup", false, "with --repair, also take records that may be from another history")
	fs.StringArrayVar(&f.topics, "topic", nil, "with --repair, only this topic; can be given several times")
	return cmd
}

func (f *bucketCopyFlags) check(c *cobra.Command, args []string) error {
	changed := c.Flags().Changed
	switch {
	case f.follow && f.move || f.repair && (f.follow || f.move):
		return errors.New("give only one of --follow, --move and --repair")
	case f.interval <= 0 || f.lease < time.Second:
		return errors.New("--interval must be positive, and --lease at least 1s")
	case changed("interval") && !f.follow:
		return errors.New("--interval needs --follow")
	case changed("control") && !f.move:
		return errors.New("--control needs --move")
	case f.ignoreLifecycle && !f.move:
		return errors.New("--ignore-lifecycle needs --move")
	case len(f.topics) > 0 && !f.repair:
		return errors.New("--topic needs --repair: a backup has all topics")
	case f.trustBackup && !f.repair:
		return errors.New("--trust-backup needs --repair")
	case f.deep && !f.repair:
		return errors.New("--deep needs --repair: `strandline bucket check --deep` reads a whole backup")
	case f.repair && len(args) != 1:
		return errors.New("--repair takes only the backup: the node at --admin writes to its own bucket")
	case f.repair:
		return nil
	case len(args) == 2 && isInside(args[1], args[0]):
		return errors.New("TARGET is inside SOURCE, and would be deleted with it: choose a separate directory or prefix")
	}
	return exactly("SOURCE", "TARGET")(c, args)
}

func (f *bucketCopyFlags) run(c *cobra.Command, args []string) error {
	if err := f.check(c, args); err != nil {
		return usageError{err}
	}
	ctx := c.Context()
	source, err := f.buckets.open(ctx, args[0], sourceBucket)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // every write has been confirmed
	limited := source
	if f.rate > 0 {
		limits := remote.Limits{DownloadBytes: int64(f.rate)}
		limited = remote.WithGate(source, remote.NewGate(remote.GateOptions{Limits: limits}))
	}
	if f.repair {
		return f.runRepair(c, withRetry(limited))
	}
	target, err := f.buckets.open(ctx, args[1], targetBucket)
	if err != nil {
		return err
	}
	defer func() { _ = target.Close() }() // as above
	if wire, ok := target.(*s3wire.Bucket); ok && f.create {
		if _, err := wire.CreateIfMissing(ctx); err != nil {
			return err
		}
	}
	defer limitCopyGarbage()()
	f.target = target
	copier := backup.NewCopier(withRetry(limited), withRetry(target), f.options(source, target))
	if f.follow {
		return f.repeat(c, copier)
	}
	return f.round(c, copier)
}

// limitCopyGarbage collects garbage sooner, because the lists of keys are most of the heap.
func limitCopyGarbage() (restore func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	before := debug.SetGCPercent(25)
	return func() { debug.SetGCPercent(before) }
}

func (f *bucketCopyFlags) options(source, target remote.Bucket) backup.Options {
	o := backup.Options{Lease: f.lease, Writable: func(ctx context.Context, b remote.Bucket) (remote.Bucket, error) {
		direct := source
		if b.String() == target.String() {
			direct = target
		}
		b, err := s3wire.Negotiate(ctx, direct)
		if err != nil {
			return nil, err
		}
		b = withRetry(s3wire.AbortingOnly(b, backup.OwnKey))
		if f.move && direct == target {
			b = withArchiveTiers(b)
		}
		return b, remote.SelfTest(ctx, b)
	}}
	if !f.ignoreLifecycle {
		o.Suitable = func(archived []string) error { return unsuitable(f.verdict, archived) }
	}
	if database := cmp.Or(f.control, os.Getenv("STRANDLINE_CONTROL")); database != "" {
		o.Stopped = func(ctx context.Context, id string) error { return gateway.CheckStopped(ctx, database, id) }
	}
	return o
}

// repeat runs rounds until it is interrupted or refused. It gives up on a wrong name or key, or on a busy
// target, only at the start.
func (f *bucketCopyFlags) repeat(c *cobra.Command, copier *backup.Copier) error {
	retry := pause.Doubling(min(time.Second, f.interval), f.interval)
	for first := true; ; first = false {
		delay, err := f.interval, f.round(c, copier)
		switch {
		case c.Context().Err() != nil:
		case backup.Refused(err) && (first || !errors.Is(err, backup.ErrBusy)),
			first && (errors.Is(err, remote.ErrDenied) || errors.Is(err, remote.ErrNoBucket)):
			return err
		case errors.Is(err, errSourceDamaged), errors.Is(err, errTrashLost):
			human.Fprintf(c.ErrOrStderr(), "warning: %v\n", err)
		case err != nil:
			delay = retry.Next()
			human.Fprintf(c.ErrOrStderr(), "the round failed, and the next begins in %s: %v\n", delay, err)
		default:
			retry.Reset()
		}
		if !pause.For(c.Context(), delay) {
			return nil
		}
	}
}

var errSourceDamaged = errors.New("the round is complete, but the source is damaged: run `strandline verify`, and " +
	"restore lost objects with `strandline bucket copy BACKUP --repair`; if its nodes are stopped, as after " +
	"a restore, run `strandline recover --backup BACKUP` before you start them")

func (f *bucketCopyFlags) round(c *cobra.Command, copier *backup.Copier) error {
	step := copier.Round
	if f.move {
		step = copier.Move
	}
	stop := showProgress(c.Context(), c.ErrOrStderr(), func(context.Context) string { return copier.Progress.String() })
	f.verdict = doctor.Judge(c.Context(), f.target)
	r, err := step(c.Context())
	copier.Close() // a versioned target would keep every renewal of the lease until the next round
	stop()
	switch {
	case err != nil && c.Context().Err() != nil:
		return errors.New("interrupted: run the command again to resume")
	case errors.Is(err, remote.ErrNoBucket) && !f.create:
		return fmt.Errorf("%w; --create-bucket creates a missing target", err)
	case err != nil:
		return err
	}
	findings := findingsOf(f.verdict, r.Archived)
	lines := findings.lines("the target")
	if len(r.Ignored) > 0 {
		lines = append(lines, "note: the source: objects that are not Strandline's were not copied, first "+r.Ignored[0])
	}
	if !slices.Equal(lines, f.printed) {
		printStoreFindings(c, lines)
		f.printed = lines
	}
	if f.json {
		err = json.NewEncoder(c.OutOrStdout()).Encode(struct {
			backup.Round
			storeFindings
		}{r, findings})
	} else {
		printRound(c.OutOrStdout(), r, f.verdict, f.move)
	}
	if len(r.Lost)+len(r.Faults) > 0 && !f.move {
		return errSourceDamaged
	}
	if len(r.LostTrash) > 0 && !f.move {
		return errTrashLost
	}
	return err
}

func printRound(w io.Writer, r backup.Round, v doctor.Verdict, moved bool) {
	if !r.At.IsZero() {
		human.Fprintf(w, "round complete as of %s: copied %s (%s) and deleted %d; the target has %s (%s)\n",
			r.At.Format(time.RFC3339), human.Count(r.Copied, "object"), humanBytes(r.CopiedBytes), r.Deleted,
			human.Count(r.Objects, "object"), humanBytes(r.Bytes))
	}
	printErasures(w, "now covers erase request", r.Erasures, v)
	printSome(w, "lost in the source, and kept in the target", r.Lost)
	printSome(w, "lost from the source's trash (the target keeps any copy that it has)", r.LostTrash)
	printSome(w, "fault", r.Faults)
	if moved && unsuitable(v, r.Archived) != nil {
		fmt.Fprintln(w, "the cluster has moved: set bucket to the target on every node, and start them; "+
			"keep the source for as long as the target expires or archives objects")
	} else if moved {
		fmt.Fprintln(w, "the cluster has moved: set bucket to the target on every node, and start them; "+
			"the source still has its records, which later erase requests do not reach, so delete it once "+
			"`strandline verify --deep` passes")
	}
}
