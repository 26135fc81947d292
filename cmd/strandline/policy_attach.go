package main

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins/sdk"
)

func policyAttachCommand() *cobra.Command {
	var manifestFile, output string
	cmd := &cobra.Command{
		Use:   "attach FILE.wasm",
		Short: "Embed a policy manifest in a WebAssembly module built with your own tools (runs locally)",
		Long: `Completes the manifest as "policy build" does, embeds it in place of any existing one, and
validates the module. The result is written to NAME.wasm next to the manifest unless --output
is set. Sign it afterwards.`,
		Example: "  strandline policy attach target/wasm32-unknown-unknown/release/policy.wasm\n  strandline policy attach out.wasm --manifest keep/policy.json --output keep.wasm",
		Args:    exactly("the module file"),
		RunE: func(c *cobra.Command, args []string) error {
			draft, err := author.ReadManifest(manifestFile)
			if err != nil {
				return usageError{fmt.Errorf("--manifest: %w", err)}
			}
			m := draft.Manifest
			to := cmp.Or(output, author.Project{Dir: filepath.Dir(manifestFile), Draft: draft}.Module())
			module, err := author.Attach(args[0], draft, to)
			if err != nil {
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "wrote %s: %s@%s, %s\n", to, m.Name, m.Version, humanBytes(int64(len(module))))
			return err
		},
	}
	cmd.Flags().StringVar(&manifestFile, "manifest", sdk.Manifest, "policy manifest file to embed in the module")
	cmd.Flags().StringVarP(&output, "output", "o", "", "output file (default: NAME.wasm next to the manifest)")
	return cmd
}
