package main

import (
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func policyListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the available policies and the topics that use them",
		Long: `A "replaced" module can be selected only by digest, because --replace reassigned its name
and version. TOPICS includes uses as a shadow policy ("shadow") and as a rollback target
("rollback"). SIGNED is "not checked" on a node without policies.keys.`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := a.client().Policies(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, all)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "POLICY\tSIZE\tPUSHED\tSIGNED\tTOPICS\tDIGEST")
			for _, m := range all {
				name, pushed := m.Name+"@"+m.Version, "-"
				if m.PushedAt != nil {
					pushed = timeText(m.PushedAt.UnixMilli())
				}
				switch {
				case m.Error != "":
					name = m.Error
				case m.Replaced:
					name += " (replaced)"
				}
				human.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\n", name, humanBytes(int64(m.Bytes)), pushed, signedText(m), words(neededBy(m)), m.Digest)
			}
			return tw.Flush()
		},
	}
	a.add(cmd)
	return cmd
}

// neededBy lists the topics that prevent a module's deletion.
func neededBy(m client.PolicyModule) []string {
	out := slices.Clone(m.Topics)
	for _, t := range m.ShadowTopics {
		out = append(out, t+" (shadow)")
	}
	for _, t := range m.RollbackTopics {
		out = append(out, t+" (rollback)")
	}
	return out
}

// signedText shows whether a trusted key has signed a module.
func signedText(m client.PolicyModule) string {
	switch {
	case m.PushedAt == nil:
		return "-"
	case m.Signed == nil:
		return "not checked"
	case *m.Signed:
		return "yes"
	}
	return "no"
}
