package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/wasm"
)

func policyVerifyCommand() *cobra.Command {
	var trusted string
	cmd := &cobra.Command{
		Use:   "verify FILE --keys PUBLIC[,PUBLIC...]",
		Short: "Verify a policy module's signature (runs locally)",
		Long: `Verifies FILE.sig as a node with policies.require_signature does. --keys has the same format
as policies.keys.`,
		Example: "  strandline policy verify keep.wasm --keys MCowBQYDK2VwAyEA...",
		Args:    exactly("the module file"),
		RunE: func(c *cobra.Command, args []string) error {
			keys, err := policies.ParseKeys(trusted)
			if err == nil && len(keys) == 0 {
				err = errors.New("missing --keys: give the trusted public keys, as in policies.keys")
			}
			if err != nil {
				return usageError{err}
			}
			module, err := readModule(args[0])
			if err != nil {
				return err
			}
			signature, err := os.ReadFile(args[0] + ".sig")
			if errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s has no signature; `strandline policy sign` creates %[1]s.sig", args[0])
			}
			if err != nil {
				return err
			}
			digest := wasm.DigestOf(module)
			if err := keys.Check(digest, string(signature)); err != nil {
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "%s, %s: signed by one of your keys\n", args[0], digest)
			return err
		},
	}
	cmd.Flags().StringVar(&trusted, "keys", "", "comma-separated trusted public keys")
	return cmd
}
