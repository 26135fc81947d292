package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/rebuild"
)

const recoverHelp = `Examines the disk, the control database, the bucket and, with --backup, a backup. It
shows what it found, what it will do and what is lost, asks, and does it. "strandline
serve" then finishes the work. Give it the configuration of serve, and stop all nodes first.

It deletes nothing, never accepts a loss, and can be repeated after an interruption. The
exit status is 1 if it refuses, or if records are known to be lost.

In a cluster, run it once, on any machine. If the database must be replaced, it prints
the command that names a new schema with --control and the old one with --previous-control.`

func recoverCommand() *cobra.Command {
	var backup, previous string
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Bring back whatever survived the loss of a disk, the database or the bucket",
		Long:  recoverHelp,
		Example: `  strandline recover --config /etc/strandline.yaml --dry-run
  strandline recover --config /etc/strandline.yaml --backup 's3://backup/main?region=eu-west-1'`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadConfig(c)
			if err == nil && l.Control == "" {
				l, err = loadNodeConfig(c)
			}
			if err == nil {
				backup, err = checkRecover(l, backup, previous)
			}
			if err != nil {
				return usageError{err}
			}
			if l.LogLevel == "info" {
				l.LogLevel = "error" // the plan has what the other lines say
			}
			return recoverNode(c, l.Config, gateway.RecoverDeps{Backup: backup, PreviousControl: previous})
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().StringVar(&backup, "backup", "",
		"URL of a backup, which becomes the live bucket if the bucket is lost or older")
	cmd.Flags().StringVar(&previous, "previous-control", "",
		"URL of a cluster's surviving database, if --control names an empty one")
	cmd.Flags().Bool("json", false, "print the plan as JSON")
	addConsentFlags(cmd, "apply the plan without asking")
	return cmd
}

// checkRecover validates the arguments, and returns the backup's URL as a configuration needs it.
func checkRecover(l *gateway.Loaded, backup, previous string) (string, error) {
	switch {
	case l.Bucket == "" || l.DataDir == "" && l.Control == "":
		return "", errors.New("recover needs --bucket URL and --data-dir DIR, or a configuration that has both")
	case previous != "" && l.Control == "":
		return "", errors.New("--previous-control requires --control")
	}
	if path, ok := strings.CutPrefix(backup, "dir:"); ok && path != "" {
		path, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		backup = "dir:" + path
	}
	validate := l.Validate
	if l.Control != "" {
		validate = l.ValidateShared
	}
	if err := validate(); err != nil || backup == "" {
		return backup, err
	}
	promoted := l.Config
	promoted.Bucket, promoted.CreateBucket = backup, false
	if err := promoted.ValidateShared(); err != nil {
		return "", fmt.Errorf("--backup: %w", err)
	}
	return backup, nil
}

func recoverNode(c *cobra.Command, config gateway.Config, d gateway.RecoverDeps) error {
	d.DryRun, d.Progress, d.Log = isDryRun(c), new(rebuild.Progress), gateway.NewLogger(config, c.ErrOrStderr())
	ui := &rebuildTerminal{c: c, progress: d.Progress}
	asJSON := isSet(c, "json")
	var printed gateway.RecoveryPlan
	show := func(p *gateway.RecoveryPlan) error {
		judgeNewBucket(c.Context(), config, p)
		out := c.OutOrStdout()
		if asJSON {
			if !asks(c) {
				return nil
			}
			out = c.ErrOrStderr()
		}
		printed = *p
		_, err := p.WriteTo(out)
		return err
	}
	var shown bool
	d.Confirm = func(p *gateway.RecoveryPlan) error {
		ui.hide()
		defer ui.show()
		shown = true
		if err := show(p); err != nil {
			return err
		}
		return confirm(c, question{text: "continue?"})
	}
	ui.show()
	plan, err := gateway.Recover(c.Context(), config, d)
	ui.hide()
	next := gateway.NextCommand(err)
	if strings.HasPrefix(next, "recover --control") || strings.HasPrefix(next, "rebuild --accept-loss") {
		err = fmt.Errorf("%w\nnext: strandline %s", err, nextCommand(c, err))
	}
	if plan == nil || err != nil && !shown && plan.Action != "refuse" {
		return err
	}
	if !shown {
		err = errors.Join(err, show(plan))
	}
	switch {
	case asJSON:
		err = errors.Join(err, printJSON(c, plan))
	case plan.Applied:
		plan.WriteAdditions(c.OutOrStdout(), printed)
		human.Fprintf(c.OutOrStdout(), "\ndone; now %s\n", plan.Next[0])
	case d.DryRun && err == nil && plan.Summary != "":
		fmt.Fprintln(c.OutOrStdout(), dryRunEnd{}.Error())
	}
	if err == nil && !plan.Whole() {
		return errors.New("some data is lost, as the plan says; the rest can be served")
	}
	return err
}

// judgeNewBucket adds the warnings about the settings of a backup that becomes the live bucket.
func judgeNewBucket(ctx context.Context, config gateway.Config, p *gateway.RecoveryPlan) {
	if p.Rebuild != nil {
		config.Bucket = p.Bucket
		judgePromoted(ctx, config, p.Rebuild)
		p.AddNotes(p.Rebuild)
	}
}
