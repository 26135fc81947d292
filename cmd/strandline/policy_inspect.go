package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

func policyInspectCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Show a policy module's manifest, imports and digest (runs locally)",
		Long: `Validates a module without running it, and prints its size, digest, manifest, imports and
requested capabilities. If the module is invalid, prints an error code and exits with 1.`,
		Example: "  strandline policy inspect keep.wasm",
		Args:    exactly("the module file"),
		RunE: func(c *cobra.Command, args []string) error {
			module, err := readModule(args[0])
			if err != nil {
				return err
			}
			found, err := wasm.Inspect(module)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			if asJSON {
				return printJSON(c, inspectionOf(found))
			}
			return printInspection(c.OutOrStdout(), found)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// readModule reads a file up to the maximum module size.
func readModule(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, usageError{err}
	}
	module, err := io.ReadAll(io.LimitReader(f, wasm.MaxModule+1))
	err = errors.Join(err, f.Close())
	if err == nil && len(module) > wasm.MaxModule {
		err = fmt.Errorf("%s exceeds the module size limit of %s", name, humanBytes(wasm.MaxModule))
	}
	return module, err
}

// inspection is the command's JSON output.
type inspection struct {
	Digest   string           `json:"digest"`
	Bytes    int              `json:"bytes"`
	Pages    uint32           `json:"memory_pages"`
	Imports  []string         `json:"imports"`
	Manifest plugins.Manifest `json:"manifest"`
}

func inspectionOf(m wasm.Inspection) inspection {
	return inspection{m.Digest, m.Size, m.Pages, append([]string{}, m.Imports...), m.Manifest}
}

func printInspection(w io.Writer, m wasm.Inspection) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(name string, value any) { human.Fprintf(tw, "%s\t%v\n", name, value) }
	man := m.Manifest
	line("policy", man.Name+"@"+man.Version)
	line("digest", m.Digest)
	line("size", humanBytes(int64(m.Size)))
	line("kinds", words(man.Kinds))
	line("abi_minor", man.ABIMinor)
	line("capabilities", words(man.Capabilities))
	line("needs", words(needsOf(man.Needs)))
	if man.DropSuperseded {
		line("superseded records", "dropped by the node")
	}
	if len(man.Fields) > 0 {
		line("fields", words(man.Fields))
	}
	if man.Thin != nil {
		line("thin", "every "+man.Thin.Every)
	}
	line("memory", human.Count(int(m.Pages), "page")+" of 64 KiB initially")
	line("imports", words(m.Imports))
	line("reasons", words(man.Reasons))
	line("counters", words(man.Metrics))
	schema := []byte("-")
	if len(man.Config) > 0 {
		schema, _ = json.Marshal(man.Config) // it was parsed from JSON
	}
	line("settings (config_schema)", string(schema))
	return tw.Flush()
}

func needsOf(n plugins.Needs) (out []string) {
	add := func(needed bool, text string) {
		if needed {
			out = append(out, text)
		}
	}
	add(n.DataSet && !n.DataSetValues, "a data set")
	add(n.DataSetValues, "a data set with values")
	add(n.ValuePrefix > 0, "the first "+humanBytes(int64(n.ValuePrefix))+" of each value")
	add(n.Headers, "headers")
	add(n.Newer, "counts of newer records")
	add(n.FirstTimestamp, "first timestamps")
	add(n.ArenaBytes > 0, "a buffer of "+humanBytes(int64(n.ArenaBytes)))
	add(n.MemoryPages > 0, humanBytes(int64(n.MemoryPages)*plugins.PageSize)+" of memory")
	add(n.FuelPerItem > 0, fmt.Sprintf("%d units of fuel per item", n.FuelPerItem))
	return out
}

// words formats a list for display.
func words[T ~string](list []T) string {
	if len(list) == 0 {
		return "-"
	}
	out := make([]string, len(list))
	for i, w := range list {
		out[i] = string(w)
	}
	return strings.Join(out, ", ")
}
