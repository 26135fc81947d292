package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
)

func doctorCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check a node's configuration, machine, disk and bucket",
		Long: `Takes the same configuration as "serve" and checks the clock, file and memory limits,
data directory, fsync latency, free space and listen addresses. For the bucket it checks
consistency, latency, throughput, clock skew, claim and lifecycle rules. With --control
it also checks PostgreSQL and that this node can join. Each problem comes with a remedy.

It is safe to run before the first start or beside a running node: it neither locks the
data directory nor claims the bucket, and it removes its test files and objects.
A busy node affects the measurements.

The exit status is 1 if a check failed. Warnings do not affect it.`,
		Example: "  strandline doctor --config /etc/strandline.yaml\n  strandline doctor --data-dir /var/lib/strandline --bucket 's3://logs/main?region=eu-central-1' --json",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadNodeConfig(c)
			if err != nil {
				return usageError{err}
			}
			rep := doctor.Run(c.Context(), doctor.Options{Loaded: l})
			if asJSON {
				err = printJSON(c, rep)
			} else {
				_, err = rep.WriteTo(c.OutOrStdout())
			}
			switch n := rep.Count(doctor.Failed); {
			case err != nil:
				return err
			case rep.Interrupted:
				return errors.New("interrupted")
			case n > 0:
				return fmt.Errorf("%d of %d checks failed", n, len(rep.Checks))
			}
			return nil
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
