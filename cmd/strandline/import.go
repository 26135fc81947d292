package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/importer"
)

type importFlags struct {
	adminFlags
	kafka               sourceFlags
	from                string
	bucket              bucketSourceFlags
	logDirs, settings   []string
	all, dryRun, follow bool
	replicas            int16
	options             importer.Options
}

func importCommand() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use:   "import (TOPIC... | --all) (--from BROKERS | --log-dir DIR | --from-bucket URL)",
		Short: "Copy topics from Apache Kafka or a backup with their offsets and consumer groups",
		Long: `Copies topics from a running cluster or from the log directories of stopped brokers, and
keeps their partitions, offsets and timestamps. The source is only read, and an existing
topic is never overwritten. After an interruption, the same command resumes.

A topic rejects other writers until the final step, which checks that the source is no
longer in use, compares both sides, adopts changed settings, copies the groups' offsets
and opens the topic. --follow postpones that step, and --wait runs it as soon as the
source's writers, transactions and group members are gone.

--from-bucket restores topics from a Strandline bucket or backup, with their settings,
policies and data sets. Those apply to the copy as soon as it opens, except that a
retention limit which would remove restored records is turned off.

A problem with one topic is reported and does not stop the others. They are opened, and
the command then fails with a list of the topics that were not. --json prints only the
plan, so a script takes the result from the exit status.

With AWS_MSK_IAM, the AWS SDK finds the credentials, and the region comes from the
broker's name or AWS_REGION.

With several --log-dir, the longest replica in the newest leader epoch is used. All
replicas must have the same topic ID. With --skip-group '*', __consumer_offsets is not
read.`,
		Example: `  strandline import orders --from kafka:9092 --dry-run
  strandline import orders payments --from kafka:9092 --follow
  strandline import orders payments --from kafka:9092 --wait
  strandline import --all --log-dir /var/lib/kafka/data --adopt-settings
  strandline import orders --from-bucket dir:/mnt/backup --as orders-may --until 2026-06-01`,
		RunE: f.run,
	}
	f.add(cmd)
	f.kafka.add(cmd)
	f.bucket.add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&f.from, "from", "", "comma-separated bootstrap servers of the source")
	fs.StringArrayVar(&f.logDirs, "log-dir", nil, "log directory of a stopped broker; can be given several times")
	fs.BoolVar(&f.all, "all", false, "import all topics whose names do not begin with __")
	fs.BoolVar(&f.dryRun, "dry-run", false, "show the plan and change nothing")
	fs.BoolVarP(&f.follow, "follow", "f",
		false, "keep copying new records until interrupted, without opening the topics")
	fs.BoolVar(&f.options.Wait, "wait",
		false, "keep copying until the source's clients are gone, then open the topics")
	fs.Bool("yes", false,
		"continue although the source is incomplete; changed settings that would remove records are not adopted")
	fs.BoolVar(&f.options.AdoptSettings, "adopt-settings",
		false, "with --log-dir, apply the topics' settings from the metadata log")
	fs.StringArrayVar(&f.options.Groups, "group",
		nil, "a group to copy even if the source does not list it; can be given several times")
	fs.StringArrayVarP(&f.settings, "set", "s",
		nil, "a setting of the new topics as NAME=VALUE; can be given several times")
	fs.Int16VarP(&f.replicas, "replication-factor", "r",
		0, "replicas of each partition (default: 3, or the number of nodes if that is less)")
	fs.StringArrayVar(&f.options.SkipGroups, "skip-group",
		nil, "a group to neither check nor copy, or * for all; can be given several times")
	fs.DurationVar(&f.options.Quiet, "quiet-period",
		3*time.Second, "how long the source must be unchanged before the topics open")
	return cmd
}

func (f *importFlags) check(topics []string) (err error) {
	switch {
	case min(len(f.from), 1)+min(len(f.logDirs), 1)+min(len(f.bucket.address), 1) != 1:
		return errors.New("give exactly one of --from and --log-dir, or --from-bucket")
	case f.all == (len(topics) > 0):
		return errors.New("name the topics to import, or use --all")
	case strings.Contains(f.from, "://"):
		return errors.New("--from takes HOST:PORT without a protocol; --tls and --sasl-mechanism select that")
	case slices.ContainsFunc(topics, func(t string) bool { return strings.Contains(t, ",") }):
		return errors.New("separate the topics with spaces, not commas")
	case f.follow && f.from == "":
		return errors.New("--follow needs a running cluster: use --from")
	case f.follow && f.options.Wait:
		return errors.New("--follow never opens the topics, and --wait does: give one of them")
	case f.options.AdoptSettings && f.from != "":
		return errors.New("--adopt-settings needs --log-dir: the settings of a running cluster are always adopted")
	case slices.ContainsFunc(f.options.Groups, func(g string) bool {
		return g == "" || slices.Contains(f.options.SkipGroups, g) || slices.Contains(f.options.SkipGroups, "*")
	}):
		return errors.New("--group needs the name of a group that --skip-group does not cover")
	case slices.Contains(topics, "__consumer_offsets"):
		return errors.New("__consumer_offsets cannot be imported as a topic: " +
			"the groups' offsets are copied with their topics")
	}
	f.options.Topics, f.options.Admin = slices.Compact(slices.Sorted(slices.Values(topics))), f.client()
	if f.replicas != 0 {
		f.options.Replication = &f.replicas
	}
	f.options.Configs, err = parseSettings(f.settings)
	return cmp.Or(err, f.bucket.check(f.options.Topics))
}

func (f *importFlags) run(c *cobra.Command, topics []string) error {
	if err := f.check(topics); err != nil {
		return usageError{err}
	}
	stderr := &sharedWriter{w: c.ErrOrStderr()}
	f.options.Warn = func(format string, args ...any) { human.Fprintf(stderr, format+"\n", args...) }
	if asks(c) { // scripts pass --yes for an incomplete source, and must not lose records by it
		f.options.Confirm = func(problem string) bool {
			stderr.mu.Lock() // progress lines would hide the question
			defer stderr.mu.Unlock()
			human.Fprintf(stderr.w, "%s\n", problem)
			return confirm(c, question{}) == nil
		}
	}
	if f.options.Source = importer.NewLogDirs(f.logDirs...); f.from != "" {
		options, err := f.kafka.options(c.Context())
		if err != nil {
			return err
		}
		cluster, err := importer.NewCluster(strings.FieldsFunc(f.from,
			func(r rune) bool { return r == ',' || r == ' ' }), options...)
		if err != nil {
			return usageError{fmt.Errorf("--from: %w", err)}
		}
		defer cluster.Close()
		f.options.Source = cluster
	}
	if f.bucket.address != "" {
		b, err := f.bucket.open(c.Context(), f.bucket.address, sourceBucket)
		if err != nil {
			return err
		}
		defer func() { _ = b.Close() }() // it was only read
		f.bucket.source.Bucket, f.options.Source = withRetry(b), &f.bucket.source
	}
	im, err := importer.New(c.Context(), f.options)
	if err != nil {
		return err
	}
	if !f.json {
		printImportPlan(c.OutOrStdout(), im.Plan)
	} else if err := printJSON(c, im.Plan); err != nil {
		return err
	}
	if f.dryRun {
		return im.Failure()
	}
	err = confirm(c, question{
		refusal:  "nothing was imported, because the problems above may leave the copy incomplete",
		harmless: len(im.Plan.Problems) == 0 || f.follow,
	})
	if err != nil {
		return err
	}
	return f.copy(c, im, stderr)
}

func (f *importFlags) copy(c *cobra.Command, im *importer.Import, stderr io.Writer) error {
	ctx, last := c.Context(), ""
	copied := func() string {
		records, bytes, _ := im.Progress()
		return fmt.Sprintf("copied %s (%s)", human.Count(records, "record"), humanBytes(bytes))
	}
	stop := showProgress(ctx, stderr, func(context.Context) string {
		line := copied() + ", caught up"
		if _, _, remaining := im.Progress(); remaining > 0 {
			line = fmt.Sprintf("%s, %s to go", copied(), human.Count(remaining, "offset"))
		}
		if line == last {
			return ""
		}
		last = line
		return line
	})
	step := im.Finish
	if f.follow {
		step = im.Follow
	}
	err := step(ctx)
	stop()
	result := im.Outcome()
	switch {
	case errors.Is(err, context.Canceled) && ctx.Err() != nil && f.follow: // an interrupt is the normal end
		result = "to open the topics, run the command without --follow"
	case err != nil && ctx.Err() != nil && !f.follow:
		return errors.New("interrupted: run the command again to resume")
	case err != nil:
		return err
	}
	if groups := im.CopiedGroups(); !f.json && len(groups) > 0 {
		human.Fprintf(c.OutOrStdout(), "copied the offsets of %s: %s\n",
			human.Count(len(groups), "group"), strings.Join(groups, ", "))
	}
	if !f.json {
		fmt.Fprintf(c.OutOrStdout(), "%s; %s\n", copied(), result)
	}
	return nil
}

func printImportPlan(w io.Writer, plan importer.Plan) {
	for _, t := range plan.Topics {
		switch t.Action {
		case importer.Done:
			human.Fprintf(w, "%s: already imported\n", t.Name)
			continue
		case importer.Skip:
			human.Fprintf(w, "%s: cannot be imported: %s\n", t.Name, t.Error)
			continue
		case importer.Open:
			human.Fprintf(w, "%s: open the copy as it is\n", t.Name)
		default:
			human.Fprintf(w, "%s: %s, %s\n", t.Name, t.Action, human.Count(len(t.Partitions), "partition"))
		}
		for i, r := range t.Partitions {
			human.Fprintf(w, "  %s/%d: offsets [%d,%d)\n", t.Name, i, r.Start, r.End)
		}
		human.Fprintf(w, "  settings %s\n", settingsText(t.Configs))
		for _, change := range t.Changes {
			human.Fprintf(w, "  in the final step, %s\n", change)
		}
		for _, name := range slices.Sorted(maps.Keys(t.Skipped)) {
			human.Fprintf(w, "  not applied: %s (%s)\n", name, t.Skipped[name])
		}
	}
	if len(plan.Groups) > 0 {
		human.Fprintf(w, "groups: %s\n", strings.Join(plan.Groups, ", "))
	}
	for _, note := range plan.Notes {
		human.Fprintf(w, "note: %s\n", note)
	}
	for _, problem := range plan.Problems {
		human.Fprintf(w, "problem: %s\n", problem)
	}
}

// sharedWriter lets several goroutines print lines.
type sharedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *sharedWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(p)
}
