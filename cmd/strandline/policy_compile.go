package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/wasm"
)

// policyCompileCommand is the subprocess that wasm.Child starts. A module can keep the compiler
// busy indefinitely, and only a process can be killed.
func policyCompileCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "policy-compile DIR",
		Hidden: true,
		Args:   exactly("DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			return wasm.CompileChild(c.Context(), args[0], c.InOrStdin(), func() { os.Exit(1) })
		},
	}
}
