package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/rebuild"
)

const rebuildHelp = `Restores topics, settings, segments and committed offsets from the latest metadata
snapshot, the changes after it, and a listing of the bucket. Then run "strandline serve"
on the same data directory. The bucket is checked before anything is written. If the
previous node may still be running, the command asks on a terminal, and then fences it.

--in-place replaces a corrupt or outdated control database (control.db) and keeps the
local records. The old file is renamed to control.db.before-TIME.

With --control it restores into an empty PostgreSQL database and touches no data
directory. Add --in-place if the nodes still have their disks.

--in-place also reads the previous control database, which a cluster names with
--previous-control, to notice a bucket that was rolled back. If it cannot, deletion is
suspended. With --promote, it lists the erase requests that followed the backup's last
round, and keeps the groups' offsets unless records from after the round may be lost.

The report lists recovered, overlapping and missing data, and its last line says whether
anything was lost. If data is missing or the metadata is in doubt, the rest is still
restored and the exit status is 1. Topics whose settings may be wrong delete nothing until
you run "strandline topic resume-deletion".

The metadata is in doubt if there is no snapshot, it is older than the records, WAL
objects lack their commits, or the writes of a replaced node were ignored. Segments that
the report counts as "deleting" were already due for deletion.`

func rebuildCommand() *cobra.Command {
	var data, previous string
	var dryRun, inPlace, takeOver, acceptLoss, asJSON, promote bool
	cmd := &cobra.Command{
		Use:     "rebuild",
		Short:   "Restore a cluster from its bucket",
		Long:    rebuildHelp,
		Example: "  strandline rebuild --bucket 's3://logs/main?region=eu-central-1' --data-dir /var/lib/strandline --dry-run",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadConfig(c)
			if err != nil {
				return usageError{err}
			}
			if data != "" {
				if c.Flags().Changed("data-dir") {
					return usageError{errors.New("--data is an alias of --data-dir: give only one")}
				}
				if l.DataDir, err = filepath.Abs(data); err != nil {
					return err
				}
			}
			if l.Bucket == "" || l.DataDir == "" && l.Control == "" {
				return usageError{errors.New("rebuild needs --bucket URL and --data-dir DIR, or a configuration that has both")}
			}
			if takeOver && !inPlace {
				return usageError{errors.New("--take-over requires --in-place: a rebuild into an empty directory always claims the bucket")}
			}
			if previous != "" && (!inPlace || l.Control == "") {
				return usageError{errors.New("--previous-control requires --in-place and --control")}
			}
			validate := l.Validate
			if l.Control != "" {
				validate = l.ValidateShared
			}
			if err := validate(); err != nil {
				return usageError{err}
			}
			if l.LogLevel == "info" {
				l.LogLevel = "warn" // the report has what the informational lines say
			}
			progress := new(rebuild.Progress)
			ui := &rebuildTerminal{c: c, progress: progress}
			ui.show()
			rep, err := gateway.Rebuild(c.Context(), l.Config, gateway.RebuildDeps{
				Progress: progress, DryRun: dryRun, InPlace: inPlace, TakeOver: takeOver, AcceptLoss: acceptLoss, Log: gateway.NewLogger(l.Config, c.ErrOrStderr()),
				Confirm: ui, Promote: promote, PreviousControl: previous,
			})
			ui.hide()
			if err != nil {
				return err
			}
			judgePromoted(c.Context(), l.Config, &rep)
			if asJSON {
				err = printJSON(c, rep)
			} else {
				_, err = rep.WriteTo(c.OutOrStdout())
			}
			if err == nil && !rep.Whole() && !acceptLoss {
				err = errors.New("some data is missing from the bucket, or may be; see the report")
			}
			return err
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().Lookup("data-dir").Usage = "Data directory to rebuild into: empty or missing, unless --in-place."
	cmd.Flags().Lookup("bucket").Usage = "Bucket to rebuild from: s3://BUCKET/PREFIX?endpoint=URL&region=NAME " +
		"or dir:PATH; docs/operate/bucket.md lists all options."
	cmd.Flags().StringVar(&data, "data", "", "alias of --data-dir")
	cmd.Flags().Lookup("data").Hidden = true
	cmd.Flags().BoolVar(&inPlace, "in-place", false, "keep the local records and replace only the control database (control.db)")
	cmd.Flags().BoolVar(&takeOver, "take-over", false, "with --in-place: proceed without proof that this data directory was the last to use the bucket")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "accept the loss of offsets that are missing from the bucket: consumers skip them, and the exit status is 0")
	cmd.Flags().BoolVar(&promote, "promote", false, "make the backup at --bucket the live bucket; it takes no more rounds")
	cmd.Flags().StringVar(&previous, "previous-control", "",
		"with --in-place: URL of the cluster's surviving database, which is only read")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "report what would be restored without changing anything")
	cmd.Flags().Bool("yes", false, "do not ask before fencing a node that may be running")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the report as JSON")
	return cmd
}

// rebuildTerminal shows a rebuild's progress, and interrupts it for a question.
type rebuildTerminal struct {
	c        *cobra.Command
	progress *rebuild.Progress
	hide     func()
}

func (t *rebuildTerminal) show() {
	t.hide = showProgress(t.c.Context(), t.c.ErrOrStderr(), func(context.Context) string { return t.progress.String() })
}

// ConfirmRebuild asks before a node that may be running is fenced.
func (t *rebuildTerminal) ConfirmRebuild(r rebuild.Report) error {
	if !asks(t.c) || r.Holder == nil || r.Holder.Released || r.Backup != nil {
		return nil
	}
	t.hide()
	defer t.show()
	holder := fmt.Sprintf("Node %d has not released", r.Holder.Node)
	if r.Holder.Shared() {
		holder = "A cluster holds"
	}
	return confirm(t.c, question{text: fmt.Sprintf("%s the bucket %s, and may be running.\n"+
		"A rebuild stops every node that uses this bucket; --dry-run only checks it. Rebuild?", holder, r.Bucket)})
}
