package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
)

func controlCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "control",
		Short: "Move a single node's cluster metadata (the control database) to PostgreSQL",
		Example: `  strandline control export control.export --data-dir /var/lib/strandline
  strandline control import control.export --control postgres://strandline@db/strandline --bucket s3://logs`,
	}
	export := &cobra.Command{
		Use:   "export FILE",
		Short: "Export the cluster metadata of a stopped node to a new file",
		Long: `Writes topics, segment metadata, committed offsets, users and ACLs to a new file. Stop
the node first. The file contains password hashes and the cluster secret.`,
		Args: exactly("FILE"),
		RunE: exportControl,
	}
	load := &cobra.Command{
		Use:   "import FILE",
		Short: "Load exported cluster metadata into an empty PostgreSQL database",
		Long: `Checks that the bucket has not been used since the export, loads the export into the empty
database given by --control, verifies it, and makes that database the bucket's owner.
Then start the node with --control and its existing data directory and node ID.`,
		Args: exactly("FILE"),
		RunE: importControl,
	}
	addConfigFlags(export.Flags())
	addConfigFlags(load.Flags())
	cmd.AddCommand(export, load)
	return cmd
}

func exportControl(c *cobra.Command, args []string) error {
	l, err := loadNodeConfig(c)
	if err != nil {
		return usageError{err}
	}
	if l.DataDir == "" {
		return usageError{errors.New("export needs the node's --data-dir or its configuration")}
	}
	raw, st, err := gateway.ExportControl(c.Context(), l.Config)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(raw)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	printControl(c, "exported", st)
	return nil
}

func importControl(c *cobra.Command, args []string) error {
	l, err := loadConfig(c)
	if err != nil {
		return usageError{err}
	}
	if l.Control == "" || l.Bucket == "" {
		return usageError{errors.New("import needs --control URL and --bucket URL, or a configuration with both")}
	}
	if err := l.ValidateShared(); err != nil {
		return usageError{err}
	}
	raw, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	st, err := gateway.ImportControl(c.Context(), l.Config, raw, gateway.NewLogger(l.Config, c.ErrOrStderr()))
	if err == nil {
		printControl(c, "imported and verified", st)
	}
	return err
}

func printControl(c *cobra.Command, verb string, st control.State) {
	human.Fprintf(c.OutOrStdout(), "%s cluster %s: topics=%d segments=%d committed_offsets=%d users=%d\n", verb, st.Cluster, len(st.Topics), len(st.Segments), len(st.Offsets), len(st.Users))
}
