package main

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins/sdk"
)

func policyTestCommand() *cobra.Command {
	var verbose bool
	var file string
	cmd := &cobra.Command{
		Use:   "test [DIR]",
		Short: "Build a policy and run its test cases (runs locally)",
		Long: `Runs every .yaml, .yml and .json file under DIR/cases and lists other files as skipped.
A case describes segments or records and the expected decisions. Each case also checks that
the policy is deterministic, handles empty input, stays within its buffers and uses at most
a third of its fuel (instruction budget). Exits with 1 if a case fails.`,
		Example: "  strandline policy test keep\n  strandline policy test --verbose",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			module, err := moduleUnderTest(c, args, file)
			if err != nil {
				return err
			}
			cases, err := author.ReadCases(filepath.Join(projectDir(args), sdk.Cases), func(file, reason string) {
				human.Fprintf(c.OutOrStdout(), "SKIP  %s: %s\n", file, reason)
			})
			if err != nil {
				return err
			}
			h, err := policyHost(c, verbose)
			if err != nil {
				return err
			}
			failed := 0
			for _, one := range cases {
				text := "ok    " + one.Name
				if err := author.Check(c.Context(), h, module, one); err != nil {
					failed++
					text = "FAIL  " + one.Name + "\n      " + strings.ReplaceAll(err.Error(), "\n", "\n      ")
				}
				fmt.Fprintln(c.OutOrStdout(), escapeLines(text))
			}
			if failed > 0 {
				return fmt.Errorf("%d of %s failed", failed, human.Count(len(cases), "test case"))
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the policy's log output")
	cmd.Flags().StringVar(&file, "module", "", moduleFlagUsage)
	return cmd
}
