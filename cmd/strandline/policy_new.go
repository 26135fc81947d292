package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
)

func policyNewCommand() *cobra.Command {
	var language, kind string
	cmd := &cobra.Command{
		Use:   "new --lang go|rust|c|as [--kind retention|compaction] DIR",
		Short: "Create a policy project from a working example (runs locally)",
		Long: `Creates DIR with a working policy, its manifest, the SDK and test cases. The policy is
named after the directory. The retention example expires segments by age; the compaction
example keeps the latest record of each key and erases keys by prefix.`,
		Example: "  strandline policy new --lang go keep\n  strandline policy test keep\n  strandline policy new --lang rust --kind compaction erase",
		Args:    exactly("the directory to create"),
		RunE: func(c *cobra.Command, args []string) error {
			if language == "" {
				return usageError{errors.New("missing --lang: use go, rust, c or as (AssemblyScript)")}
			}
			p, err := author.Create(language, plugins.Kind(kind), args[0])
			if err != nil {
				return usageError{err}
			}
			_, err = human.Fprintf(c.OutOrStdout(), "Created %s with a policy in %s and test cases.\nNext: strandline policy test %s\n", p.Dir, p.Language.Source, p.Dir)
			return err
		},
	}
	cmd.Flags().StringVar(&language, "lang", "", "language: go, rust, c or as (AssemblyScript)")
	cmd.Flags().StringVar(&kind, "kind", string(plugins.Retention), "kind of policy: retention or compaction")
	return cmd
}
