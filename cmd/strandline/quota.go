package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// quotaKind describes a quota's flag and column.
type quotaKind struct{ key, flag, unit, usage string }

const bytesPerSecond = "/s"

func quotaKinds() []quotaKind {
	return []quotaKind{
		{"producer_byte_rate", "produce", bytesPerSecond, "bytes per second to produce, such as 10MiB"},
		{"consumer_byte_rate", "consume", bytesPerSecond, "bytes per second to consume"},
		{"bucket_read_byte_rate", "bucket-read", bytesPerSecond, "bytes per second to consume from the bucket"},
		{"request_percentage", "request-time", "%", "time spent on requests, in percent of one core"},
		{"controller_mutation_rate", "topic-changes", " partitions/s", "partitions per second to create or delete"},
	}
}

func (k quotaKind) parse(text string) (float64, error) {
	text = strings.TrimSuffix(human.Trim(text), k.unit)
	if k.unit == bytesPerSecond {
		n, err := human.Bytes(text)
		return float64(n), err
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return 0, fmt.Errorf("%q is not a number", text)
	}
	return n, nil
}

func (k quotaKind) format(limits map[string]float64) string {
	switch n, ok := limits[k.key]; {
	case !ok:
		return "-"
	case k.unit == bytesPerSecond && n < math.MaxInt64:
		return humanBytes(int64(n)) + k.unit
	default:
		return fmt.Sprint(n, k.unit)
	}
}

func quotaCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "quota", Short: "Limit the rates of clients"}
	group(cmd)
	cmd.AddCommand(quotaListCommand(), quotaSetCommand(), quotaDeleteCommand())
	return cmd
}

func quotaListCommand() *cobra.Command {
	var f quotaFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the quotas",
		Long:  "Lists the quotas in the order of their precedence: in each column, a client gets the first that matches.",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			quotas, err := f.client().Quotas(c.Context())
			if err != nil {
				return err
			}
			return f.print(c, quotas)
		},
	}
	f.adminFlags.add(cmd)
	return cmd
}

func quotaSetCommand() *cobra.Command {
	var f quotaFlags
	values := map[quotaKind]*string{}
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Set quotas for a user, a client ID or both",
		Long: `Sets the given quotas and keeps the others. Each node applies a quota separately.
A default gives every user or client ID without a quota of its own that much.

For each kind of quota, a client gets the first that matches: those of its user, then
those of the default user, then those without a user. Within each, its client ID comes
first, then the default client ID, then no client ID. A quota without a client ID is
shared by all of the user's clients, and one without a user by all clients with that ID.

An idle client can save up 1 s of a byte rate, where Kafka allows about 10 s, so one that
sends in bursts is throttled sooner. It can save up 11 s of the other quotas.`,
		Example: `  strandline quota set --default-user --produce 10MiB --consume 20MiB
  strandline quota set --user analytics --client-id backfill --bucket-read 5MiB`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			limits := map[string]*float64{}
			for kind, text := range values {
				if !c.Flags().Changed(kind.flag) {
					continue
				}
				n, err := kind.parse(*text)
				if err != nil {
					return usageError{fmt.Errorf("--%s: %w", kind.flag, err)}
				}
				limits[kind.key] = &n
			}
			if len(limits) == 0 {
				return usageError{errors.New("give at least one quota, such as --produce 10MiB")}
			}
			if err := f.check(c); err != nil {
				return err
			}
			return f.change(c, limits)
		},
	}
	f.add(cmd)
	for _, kind := range quotaKinds() {
		values[kind] = cmd.Flags().String(kind.flag, "", kind.usage+" ("+kind.key+")")
	}
	return cmd
}

func quotaDeleteCommand() *cobra.Command {
	var f quotaFlags
	selected := map[string]*bool{}
	cmd := &cobra.Command{
		Use:     "delete",
		Short:   "Delete quotas of a user, a client ID or both",
		Long:    "Deletes the quotas that the flags name, or all those of the user and client ID if they name none.",
		Example: "  strandline quota delete --user analytics --client-id backfill --bucket-read",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.check(c); err != nil {
				return err
			}
			quotas, err := f.client().Quotas(c.Context())
			if err != nil {
				return err
			}
			all := !slices.ContainsFunc(quotaKinds(), func(k quotaKind) bool { return c.Flags().Changed(k.flag) })
			limits := map[string]*float64{}
			for _, q := range quotas {
				for key := range q.Limits {
					if q.Entity == f.entity && (all || selected[key] != nil && *selected[key]) {
						limits[key] = nil
					}
				}
			}
			if len(limits) == 0 {
				return errors.New("no quota matches, so nothing was deleted: see `strandline quota list`")
			}
			return f.change(c, limits)
		},
	}
	f.add(cmd)
	for _, kind := range quotaKinds() {
		selected[kind.key] = cmd.Flags().Bool(kind.flag, false, "delete "+kind.key)
	}
	return cmd
}

// quotaFlags select the entity of a quota.
type quotaFlags struct {
	adminFlags
	entity client.QuotaEntity
}

func (f *quotaFlags) add(c *cobra.Command) {
	f.adminFlags.add(c)
	fs := c.Flags()
	fs.StringVar(&f.entity.User, "user", "", "a user's name; unauthenticated clients are ANONYMOUS")
	fs.BoolVar(&f.entity.DefaultUser, "default-user", false, "every user without a quota of its own")
	fs.StringVar(&f.entity.ClientID, "client-id", "", "a client ID")
	fs.BoolVar(&f.entity.DefaultClientID, "default-client-id", false, "every client ID without a quota of its own")
}

// check validates the entity, and accepts a user in the form of a principal.
func (f *quotaFlags) check(c *cobra.Command) error {
	e := &f.entity
	e.User = strings.TrimPrefix(e.User, "User:")
	switch {
	case c.Flags().Changed("user") && e.User == "", c.Flags().Changed("client-id") && e.ClientID == "":
		return usageError{errors.New("--user and --client-id must not be empty")}
	case *e == client.QuotaEntity{}:
		return usageError{errors.New("select the clients with --user, --default-user, --client-id or --default-client-id")}
	case slices.ContainsFunc([]string{e.User, e.ClientID}, func(n string) bool { return n == "*" || n == "<default>" }):
		return usageError{errors.New("quotas have no wildcards: use --default-user or --default-client-id")}
	}
	return nil
}

func (f *quotaFlags) change(c *cobra.Command, limits map[string]*float64) error {
	quotas, err := f.client().ChangeQuota(c.Context(), client.QuotaChange{Entity: f.entity, Limits: limits})
	if err != nil {
		return err
	}
	quotas = slices.DeleteFunc(quotas, func(q client.Quota) bool { return q.Entity != f.entity })
	if len(quotas) == 0 && !f.json {
		fmt.Fprintln(c.OutOrStdout(), "deleted the quotas")
		return nil
	}
	return f.print(c, quotas)
}

func (f *quotaFlags) print(c *cobra.Command, quotas []client.Quota) error {
	if f.json {
		return printJSON(c, quotas)
	}
	part := func(name string, isDefault bool) string {
		if isDefault {
			return "<default>"
		}
		return cmp.Or(name, "-")
	}
	tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprint(tw, "USER\tCLIENT-ID")
	for _, kind := range quotaKinds() {
		fmt.Fprint(tw, "\t", strings.ToUpper(kind.flag))
	}
	for _, q := range quotas {
		e := q.Entity
		human.Fprintf(tw, "\n%s\t%s", part(e.User, e.DefaultUser), part(e.ClientID, e.DefaultClientID))
		for _, kind := range quotaKinds() {
			fmt.Fprint(tw, "\t", kind.format(q.Limits))
		}
	}
	fmt.Fprintln(tw)
	return tw.Flush()
}
