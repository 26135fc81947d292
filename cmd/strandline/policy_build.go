package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/wasm"
)

func policyBuildCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "build [DIR]",
		Short: "Compile a policy and embed its manifest (runs locally)",
		Long: `Compiles the project, embeds policy.json, validates the module and writes DIR/NAME.wasm.
A project with a Cargo.toml is built with cargo. For other build systems, see policy attach.

Unless policy.json declares them, the build derives abi_minor and the needs for headers and a
data set from the module's imports and the rest of the manifest. It never adds a capability.`,
		Example: "  strandline policy build keep\n  strandline policy inspect keep/keep.wasm",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			_, err := buildPolicy(c, args)
			return err
		},
	}
}

// buildPolicy builds the project and prints the result.
func buildPolicy(c *cobra.Command, args []string) ([]byte, error) {
	p, err := author.Open(projectDir(args))
	if err != nil {
		return nil, usageError{err}
	}
	module, err := p.Build(c.Context())
	if err != nil {
		return nil, err
	}
	_, err = human.Fprintf(c.ErrOrStderr(), "built %s: %s@%s, %s\n", p.Module(), p.Manifest.Name, p.Manifest.Version, humanBytes(int64(len(module))))
	return module, err
}

func projectDir(args []string) string {
	if len(args) > 0 {
		return args[0]
	}
	return "."
}

// moduleUnderTest reads the module file if one is given, and otherwise builds the project.
func moduleUnderTest(c *cobra.Command, args []string, file string) ([]byte, error) {
	if file == "" {
		return buildPolicy(c, args)
	}
	module, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if _, err := wasm.Inspect(module); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return module, nil
}

// policyHost runs modules as a node does, and caches their machine code between commands. Unless
// verbose is set, it passes the policy's warnings to warn and discards the rest of its log.
func policyHost(c *cobra.Command, verbose bool, muted func() bool, warn func(string)) (*wasm.Host, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	log := hclog.New(&hclog.LoggerOptions{
		Output: c.ErrOrStderr(), Level: hclog.Trace, DisableTime: true,
		Exclude: func(level hclog.Level, text string, fields ...any) bool {
			if !verbose && level == hclog.Warn && len(fields) == 0 { // the host's own lines have fields
				warn("the policy logged: " + text)
			}
			return !verbose || muted()
		},
	})
	return wasm.Open(c.Context(), wasm.Config{
		Dir: filepath.Join(cache, "strandline", "policies"), Compiler: wasm.Child{Command: []string{self, "policy-compile"}}, Log: log,
	})
}
