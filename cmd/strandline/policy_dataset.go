package main

import (
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
)

func policyDataSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dataset",
		Short: "Upload, list and delete the sets of keys that compaction policies read",
		Long: `A data set holds up to ten million keys. A topic pins one version of it:

  strandline policy dataset push erased customers.txt
  strandline policy activate customers erase-listed --dataset erased --yes`,
	}
	group(cmd)
	cmd.AddCommand(dataSetPushCommand(), dataSetListCommand(), dataSetDeleteCommand())
	return cmd
}

func addKeyEncoding(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "key-encoding", "text", "encoding of the keys in the file: text, hex or base64")
}

// openKeyFile opens a file of keys, or standard input for "-".
func openKeyFile(c *cobra.Command, name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(c.InOrStdin()), nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, usageError{fmt.Errorf("%s is a directory; give a file with one key per line", name)}
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, usageError{err}
	}
	return file, nil
}

func dataSetPushCommand() *cobra.Command {
	var a adminFlags
	var format keyFileFlags
	cmd := &cobra.Command{
		Use:   "push NAME FILE",
		Short: "Upload a file of keys as the next version of a data set",
		Long: `FILE has one key per line, or is - for standard input. Each line is taken literally, including
quotes and commas, unless --column reads the file as CSV. Blank lines and duplicates are ignored.
The node stores only hashes of the keys.

Topics keep the version that they use until you activate their policy with --dataset again.`,
		Example: "  strandline policy dataset push erased customers.txt\n" +
			"  strandline policy dataset push erased ids.hex --key-encoding hex",
		Args: exactly("the name of the data set", "the file of keys"),
		RunE: func(c *cobra.Command, args []string) error {
			keys, err := format.read(c, args[1])
			if err != nil {
				return err
			}
			d, err := a.client().PushDataSet(c.Context(), args[0], keys.Body(), format.encoding)
			if err != nil {
				return err
			}
			format.warnOfOtherReadings(c, keys)
			if a.json {
				return printJSON(c, d)
			}
			_, err = human.Fprintf(c.OutOrStdout(), "pushed %s@%d with %s\n", d.Name, d.Version, human.Count(d.Keys, "key"))
			return err
		},
	}
	a.add(cmd)
	format.add(cmd)
	return cmd
}

func dataSetListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the versions of all data sets and the topics that use them",
		Example: "  strandline policy dataset list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := a.client().DataSets(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, all)
			}
			w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "DATA SET\tKEYS\tSIZE\tPUSHED\tTOPICS")
			for _, d := range all {
				for _, topic := range d.ShadowTopics {
					d.Topics = append(d.Topics, topic+" (shadow)")
				}
				for _, topic := range d.RollbackTopics {
					d.Topics = append(d.Topics, topic+" (rollback)")
				}
				human.Fprintf(w, "%s@%d\t%d\t%s\t%s\t%s\n",
					d.Name, d.Version, d.Keys, humanBytes(d.Bytes), timeText(d.PushedAt.UnixMilli()), words(d.Topics))
			}
			return w.Flush()
		},
	}
	a.add(cmd)
	return cmd
}

func dataSetDeleteCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "delete NAME@VERSION",
		Short: "Delete a version of a data set that no topic uses",
		Long: `The command fails, and lists the topics, if a topic's settings name the version or keep it
for a rollback. The number of a deleted version is not used again.`,
		Example: "  strandline policy dataset delete erased@1",
		Args:    exactly("the data set, as NAME@VERSION"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := a.client().DeleteDataSet(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := human.Fprintf(c.OutOrStdout(), "deleted %s\n", args[0])
			return err
		},
	}
	a.addAddress(cmd)
	return cmd
}
