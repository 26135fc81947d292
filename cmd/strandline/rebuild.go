package main

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
)

func rebuildCommand() *cobra.Command {
	var data string
	var dryRun, inPlace, takeOver, acceptLoss, asJSON bool
	cmd := &cobra.Command{
		Use:   "rebuild",
		Short: "Bring a cluster back on an empty machine from its bucket alone",
		Long: `Reads the newest snapshot of the control plane, the changes after it, and lists the
bucket for segments that came later. Topics, settings, segments and committed
offsets come back; "strandline serve" on the same data directory then serves them.
The node that held the bucket is fenced: if it still runs, it stops acknowledging.

With --in-place it makes a new control plane for a data directory that has lost a part
of its own, or was restored from a backup, and keeps the records there. The old one
stays beside it as control.db.before-TIME.

With --control it restores into an empty PostgreSQL database and touches no data
directory. Add --in-place if the nodes still have their disks.

Says what was found, what overlaps and what is missing. Exits with 1 if something
that was acknowledged and copied could not be found; what was found is there all
the same.`,
		Example: "  strandline rebuild --bucket 's3://logs/main?region=eu-central-1' --data-dir /var/lib/strandline --dry-run",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadConfig(c)
			if err != nil {
				return usageError{err}
			}
			if data != "" {
				if c.Flags().Changed("data-dir") {
					return usageError{errors.New("--data and --data-dir name the same thing: give one of them")}
				}
				if l.DataDir, err = filepath.Abs(data); err != nil {
					return err
				}
			}
			if l.Bucket == "" || l.DataDir == "" && l.Control == "" {
				return usageError{errors.New("rebuild needs --bucket URL and --data-dir DIR, or a configuration that has both")}
			}
			if takeOver && !inPlace {
				return usageError{errors.New("--take-over is for --in-place: into an empty directory a rebuild takes the bucket from anybody")}
			}
			validate := l.Validate
			if l.Control != "" {
				validate = l.ValidateShared
			}
			if err := validate(); err != nil {
				return usageError{err}
			}
			rep, err := gateway.Rebuild(c.Context(), l.Config, gateway.RebuildDeps{DryRun: dryRun, InPlace: inPlace, TakeOver: takeOver, AcceptLoss: acceptLoss, Log: gateway.NewLogger(l.Config, c.ErrOrStderr())})
			if err != nil {
				return err
			}
			if asJSON {
				err = printJSON(c, rep)
			} else {
				_, err = rep.WriteTo(c.OutOrStdout())
			}
			if err == nil && !rep.Whole() && !acceptLoss {
				err = fmt.Errorf("not everything was found; the report has the details")
			}
			return err
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().Lookup("data-dir").Usage = "Data directory to rebuild into: empty or missing, unless --in-place. (text)"
	cmd.Flags().StringVar(&data, "data", "", "what --data-dir was called here")
	cmd.Flags().Lookup("data").Hidden = true
	cmd.Flags().BoolVar(&inPlace, "in-place", false, "keep the records of the data directory and make its control plane anew")
	cmd.Flags().BoolVar(&takeOver, "take-over", false, "with --in-place: although the data directory cannot tell that it was the last to use the bucket")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "give up the offsets that are missing from the bucket, so that consumers skip them, and exit with 0")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "change nothing, only report")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the report as JSON")
	return cmd
}
