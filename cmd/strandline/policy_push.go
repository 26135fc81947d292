package main

import (
	"net/http"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
)

func policyPushCommand() *cobra.Command {
	var a adminFlags
	var pin, config string
	var replace bool
	cmd := &cobra.Command{
		Use:   "push FILE|URL",
		Short: "Upload a policy module",
		Long: `Stores a module under its digest in the bucket, or in the data directory of a node without
a bucket. The signature in FILE.sig is uploaded too, if it exists. Pushing is idempotent.
A module from an HTTPS URL must match --sha256.

The node rejects a module that fails its self-test with the settings of --config, which are
not stored. Without them, a module that requires settings is tested only when it is activated.

NAME@VERSION identifies one module, so a changed module needs a new version. --replace
reassigns the name instead; topics keep the module that they use. To test a module before
you push it, use "policy explain".`,
		Example: "  strandline policy push keep.wasm\n  strandline policy push https://example.org/keep.wasm --sha256 DIGEST\n  strandline policy activate orders keep",
		Args:    exactly("the module file or HTTPS URL"),
		RunE: func(c *cobra.Command, args []string) error {
			module, signature, err := pushed(c.Context(), http.DefaultClient, args[0], pin)
			if err != nil {
				return err
			}
			config, err := readPolicyConfig(config)
			if err != nil {
				return err
			}
			m, err := a.client().PushPolicyWith(c.Context(), module, signature, config, replace)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, m)
			}
			_, err = human.Fprintf(c.OutOrStdout(), "pushed %s@%s, %s\n", m.Name, m.Version, m.Digest)
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().StringVar(&pin, "sha256", "", "expected digest of the module; required for a URL")
	cmd.Flags().StringVar(&config, "config", "", "settings for the self-test, as a JSON object or @FILE")
	cmd.Flags().BoolVar(&replace, "replace", false, "reassign NAME@VERSION to this module if a different module already has that name and version")
	return cmd
}
