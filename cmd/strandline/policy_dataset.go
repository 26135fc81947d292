package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func policyDataSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dataset",
		Short: "Upload, list and delete the sets of keys that rules and policies read",
		Long: `A data set holds up to ten million keys, optionally with values. A topic pins one version of it:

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
	var valueColumn string
	cmd := &cobra.Command{
		Use:   "push NAME FILE",
		Short: "Upload a file of keys as the next version of a data set",
		Long: `FILE has one key per line, or is - for standard input. Each line is taken literally, including
quotes and commas, unless --column reads the file as CSV. Blank lines and duplicates are ignored.
The node stores only hashes of the keys.

With --value-column, each key also has a text of up to 255 bytes, which rules and policies can
look up. The node stores these values in clear.

Topics keep the version that they use until you activate their policy with --dataset again.`,
		Example: "  strandline policy dataset push erased customers.txt\n" +
			"  strandline policy dataset push erased ids.hex --key-encoding hex\n" +
			"  strandline policy dataset push retention tenants.csv --column tenant --value-column days",
		Args: exactly("the name of the data set", "the file of keys"),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := format.push(c, a.client(), args[0], args[1], valueColumn)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, d)
			}
			content := human.Count(d.Keys, "key")
			if d.Values {
				content += " and " + human.Count(d.Keys, "value")
			}
			_, err = human.Fprintf(c.OutOrStdout(), "pushed %s@%d with %s\n", d.Name, d.Version, content)
			return err
		},
	}
	a.add(cmd)
	format.add(cmd)
	cmd.Flags().StringVar(&valueColumn, "value-column", "", "read a value for each key from this column, as for --column")
	return cmd
}

func (f *keyFileFlags) push(c *cobra.Command, node *client.Client, name, file, values string) (client.DataSet, error) {
	if c.Flags().Changed("value-column") {
		rows, err := f.readValues(c, file, values)
		if err != nil {
			return client.DataSet{}, err
		}
		return node.PushDataSetValues(c.Context(), name, rows, f.encoding)
	}
	keys, err := f.read(c, file)
	if err != nil {
		return client.DataSet{}, err
	}
	d, err := node.PushDataSet(c.Context(), name, keys.Body(), f.encoding)
	if err == nil {
		f.warnOfOtherReadings(c, keys)
	}
	return d, err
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
				keys := strconv.Itoa(d.Keys)
				if d.Values {
					keys += " with values"
				}
				human.Fprintf(w, "%s@%d\t%s\t%s\t%s\t%s\n",
					d.Name, d.Version, keys, humanBytes(d.Bytes), timeText(d.PushedAt.UnixMilli()), words(d.Topics))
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
