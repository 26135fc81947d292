package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
)

// addConfigFlags adds a flag for every configuration key, and --config for the file.
func addConfigFlags(fs *pflag.FlagSet) {
	fs.String("config", "", "YAML configuration file (or STRANDLINE_CONFIG); every key in \"strandline config reference\" is also a flag")
	common := []string{"data-dir", "bucket", "control", "node-id", "kafka-listen", "kafka-advertised", "admin-listen", "log-level"}
	for _, f := range gateway.Flags() {
		fs.String(f.Name, f.Default, f.Usage)
		fs.Lookup(f.Name).Hidden = !slices.Contains(common, f.Name)
		if f.Default == "true" || f.Default == "false" {
			flag := fs.Lookup(f.Name)
			flag.Value, flag.NoOptDefVal = boolSetting{flag.Value}, "true"
		}
	}
	// Listener names are arbitrary, so their flags are defined when the parser looks them up.
	defined, dashes := map[string]bool{}, strings.NewReplacer("_", "-", ".", "-")
	fs.SetNormalizeFunc(func(fs *pflag.FlagSet, name string) pflag.NormalizedName {
		if name = dashes.Replace(name); strings.HasPrefix(name, listenerFlags) && !defined[name] {
			defined[name] = true
			fs.String(name, "", "setting of the Kafka listener that is named in the flag")
			if strings.Contains(strings.TrimPrefix(name, listenerFlags), "-allow-") {
				fs.Lookup(name).NoOptDefVal = "true"
			}
		}
		return pflag.NormalizedName(name)
	})
}

const listenerFlags = "kafka-listeners-"

// boolSetting is a string flag that the help shows as a boolean. gateway.Load parses its value.
type boolSetting struct{ pflag.Value }

func (boolSetting) Type() string { return "bool" }

// loadConfig reads the configuration from the flags, the environment and the file.
func loadConfig(c *cobra.Command) (*gateway.Loaded, error) {
	src := gateway.Sources{File: human.Trim(os.Getenv("STRANDLINE_CONFIG")), Environ: os.Environ(), Flags: map[string]string{}}
	known := make(map[string]bool)
	for _, f := range gateway.Flags() {
		known[f.Name] = true
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		switch {
		case f.Name == "config":
			src.File = f.Value.String()
		case known[f.Name], strings.HasPrefix(f.Name, listenerFlags):
			src.Flags[f.Name] = f.Value.String()
		}
	})
	l, err := gateway.Load(src)
	l.FitMemory(doctor.AvailableMemory())
	return l, err
}

func configCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Inspect the configuration"}
	group(cmd)
	cmd.AddCommand(configPrintCommand(), configReferenceCommand())
	return cmd
}

// configPrintCommand prints the values before validating them, so that they explain any error.
func configPrintCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print every setting with its value and source",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadConfig(c)
			if err != nil {
				return usageError{err}
			}
			if err := printConfig(c, l, asJSON); err != nil {
				return err
			}
			if err := l.Validate(); err != nil {
				return fmt.Errorf("invalid configuration:\n%w", err)
			}
			return nil
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printConfig(c *cobra.Command, l *gateway.Loaded, asJSON bool) error {
	if asJSON {
		return printJSON(c, l.Entries())
	}
	for _, w := range l.Warnings {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", w)
	}
	tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "KEY\tVALUE\tSOURCE")
	for _, e := range l.Entries() {
		human.Fprintf(tw, "%s\t%s\t%s\n", e.Key, e.Value, e.Source)
	}
	return tw.Flush()
}

func configReferenceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reference",
		Short: "Print the reference for all node and topic settings as Markdown",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(c.OutOrStdout(), gateway.ConfigReference())
			return err
		},
	}
}

// printJSON prints v, indented, with a newline at the end.
func printJSON(c *cobra.Command, v any) error {
	enc := json.NewEncoder(c.OutOrStdout())
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}
