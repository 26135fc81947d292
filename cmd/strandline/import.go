package main

import (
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

	"github.com/strandline-io/strandline/cmd/strandline/internal/importer"
	"github.com/strandline-io/strandline/gateway/human"
)

type importFlags struct {
	adminFlags
	kafka                     kafkaFlags
	from                      string
	logDirs, settings         []string
	all, dryRun, follow, sure bool
	replicas                  int16
	options                   importer.Options
}

func importCommand() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use:   "import (TOPIC... | --all) (--from BROKERS | --log-dir DIR)",
		Short: "Copy topics from Apache Kafka with their offsets and consumer groups",
		Long: `Copies topics from a running cluster or from the log directories of stopped brokers, and
keeps their partitions, offsets and timestamps. The source is only read, and an existing
topic is never overwritten. After an interruption, the same command resumes.

A topic rejects other writers until the final step, which checks that the source is no
longer in use, compares both sides, copies the groups' offsets and opens the topic.
--follow postpones that step: stop the source's clients, then run the command without it.`,
		Example: `  strandline import orders --from kafka:9092 --dry-run
  strandline import orders payments --from kafka:9092 --follow
  strandline import --all --log-dir /var/lib/kafka/data`,
		RunE: f.run,
	}
	f.add(cmd)
	f.kafka.add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&f.from, "from", "", "comma-separated bootstrap servers of the source")
	fs.StringArrayVar(&f.logDirs, "log-dir", nil, "log directory of a stopped broker; can be given several times")
	fs.BoolVar(&f.all, "all", false, "import all topics whose names do not begin with __")
	fs.BoolVar(&f.dryRun, "dry-run", false, "show the plan and change nothing")
	fs.BoolVarP(&f.follow, "follow", "f",
		false, "keep copying new records until interrupted, without opening the topics")
	fs.BoolVarP(&f.sure, "yes", "y", false, "continue although the log directories are incomplete")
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
	case (f.from == "") == (len(f.logDirs) == 0):
		return errors.New("give exactly one of --from and --log-dir")
	case f.all == (len(topics) > 0):
		return errors.New("name the topics to import, or use --all")
	case f.follow && f.from == "":
		return errors.New("--follow needs a running cluster: use --from")
	case slices.Contains(topics, "__consumer_offsets"):
		return errors.New("__consumer_offsets cannot be imported as a topic: " +
			"the groups' offsets are copied with their topics")
	}
	f.options.Topics, f.options.Admin = slices.Compact(slices.Sorted(slices.Values(topics))), f.client()
	if f.replicas != 0 {
		f.options.Replication = &f.replicas
	}
	f.options.Configs, err = parseSettings(f.settings)
	return err
}

func (f *importFlags) run(c *cobra.Command, topics []string) error {
	if err := f.check(topics); err != nil {
		return usageError{err}
	}
	stderr := &sharedWriter{w: c.ErrOrStderr()}
	f.options.Warn = func(format string, args ...any) { human.Fprintf(stderr, format+"\n", args...) }
	if f.options.Source = importer.NewLogDirs(f.logDirs...); f.from != "" {
		options, err := f.kafka.options()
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
	im, err := importer.New(c.Context(), f.options)
	if err != nil {
		return err
	}
	if !f.json {
		printImportPlan(c.OutOrStdout(), im.Plan)
	} else if err := printJSON(c, im.Plan); err != nil {
		return err
	}
	switch {
	case f.dryRun:
		return nil
	case len(im.Plan.Problems) == 0 || f.sure:
	case !interactive(c):
		return usageError{errors.New("nothing was imported, because the copy may be incomplete: " +
			"review the problems, and add --yes to continue")}
	default:
		if err := confirm(c); err != nil {
			return err
		}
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
	result := "the topics are open"
	switch {
	case err != nil && ctx.Err() != nil && f.follow: // an interrupt is the normal end
		result = "to open the topics, run the command without --follow"
	case err != nil && ctx.Err() != nil:
		return errors.New("interrupted: run the command again to resume")
	case err != nil:
		return err
	}
	if !f.json {
		fmt.Fprintf(c.OutOrStdout(), "%s; %s\n", copied(), result)
	}
	return nil
}

func printImportPlan(w io.Writer, plan importer.Plan) {
	for _, t := range plan.Topics {
		if t.Action == importer.Done {
			human.Fprintf(w, "%s: already imported\n", t.Name)
			continue
		}
		human.Fprintf(w, "%s: %s, %s\n", t.Name, t.Action, human.Count(len(t.Partitions), "partition"))
		for i, r := range t.Partitions {
			human.Fprintf(w, "  %s/%d: offsets [%d,%d)\n", t.Name, i, r.Start, r.End)
		}
		human.Fprintf(w, "  settings %s\n", settingsText(t.Configs))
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
