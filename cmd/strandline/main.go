// Command strandline runs and administers Strandline, a Kafka-compatible tiered storage gateway
// for partitioned logs.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	_ "time/tzdata" // conditions can name a time zone, and the container image has no database of them

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	cmd, err := root().ExecuteContextC(ctx)
	stop()
	code := exitCode(err)
	if cmd.Name() == "serve" && preventsRestart(err) {
		code = exitInvalidSettings
	}
	os.Exit(code)
}

// exitCode prints err and returns the exit status: 0 for success, 1 for failure, 2 for a usage
// error.
func exitCode(err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, errorText(err))
	if _, ok := errors.AsType[usageError](err); ok {
		return 2
	}
	return 1
}

// errorText prefixes err with the program's name, unless it already starts with it.
func errorText(err error) string {
	text := escapeLines(human.Abridge(err.Error()))
	if strings.HasPrefix(text, "strandline ") || strings.HasPrefix(text, "strandline: ") {
		return text
	}
	return "strandline: " + text
}

// usageError is an invalid command line or configuration.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// root is the command tree.
func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "strandline",
		Short: "A Kafka-compatible tiered storage gateway for partitioned logs",
		Long: `Strandline speaks the Kafka protocol, keeps the recent part of each partition in
segments on local disk and copies every closed segment to an object store, from
where it serves older records.

Begin with:  strandline demo
Then:        strandline serve --data-dir /var/lib/strandline --bucket 's3://BUCKET/PREFIX?region=...'`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version(),
	}
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if args := c.Flags().Args(); c.HasSubCommands() && len(args) > 0 {
			return unknownCommand(c, args[0]) // the flag belongs to the misspelled subcommand
		}
		return usageError{fmt.Errorf("%w (see %s --help)", err, c.CommandPath())}
	})
	group(cmd)
	cmd.AddCommand(demoCommand(), endErrorsWithNextCommand(serveCommand()), clusterStatusCommand())
	cmd.AddCommand(configCommand(), doctorCommand(), healthCommand())
	cmd.AddCommand(topicCommand(), groupCommand(), transactionCommand(), policyCommand(), importCommand())
	cmd.AddCommand(bucketCommand(), trashCommand(), recoverCommand(), rebuildCommand(), verifyCommand(), sweepCommand())
	cmd.AddCommand(userCommand(), aclCommand(), quotaCommand())
	cmd.AddCommand(clusterCommand(), controlCommand(), segmentsCommand(), costCommand(), benchCommand())
	cmd.AddCommand(versionCommand(), policyCompileCommand())
	arrangeHelp(cmd)
	acceptEarlierNames(cmd)
	acceptShortYes(cmd)
	useHumanValues(cmd)
	rejectRepeatedFlags(cmd)
	return cmd
}

// group makes a parent command reject unknown subcommands.
func group(cmd *cobra.Command) {
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		return unknownCommand(c, args[0])
	}
}

// unknownCommand returns the error for a subcommand that c does not have.
func unknownCommand(c *cobra.Command, name string) error {
	near := ""
	if meant := suggestion(c, name); meant != "" {
		near = fmt.Sprintf(": did you mean %q?", meant)
	}
	return usageError{fmt.Errorf("%s: unknown command %q%s (see %s --help)", c.CommandPath(), name, near, c.CommandPath())}
}

// exactly is cobra.ExactArgs with errors that name the argument.
func exactly(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch {
		case len(args) < len(names):
			return usageError{fmt.Errorf("%s: %s is missing (see %s --help)", c.CommandPath(), names[len(args)], c.CommandPath())}
		case len(args) > len(names) && (keyword(args[len(names)]) == "true" || keyword(args[len(names)]) == "false"):
			return usageError{fmt.Errorf("%s: a boolean flag takes its value after an equals sign, as in --topics-auto-create=%s", c.CommandPath(), args[len(names)])}
		case len(args) > len(names) && strings.Contains(args[len(names)], "=") && c.Flags().Lookup("set") != nil:
			return usageError{fmt.Errorf("%s: %s looks like a setting; put --set before it", c.CommandPath(), args[len(names)])}
		case len(args) > len(names):
			return usageError{fmt.Errorf("%s: unexpected argument %q (see %s --help)", c.CommandPath(), args[len(names)], c.CommandPath())}
		}
		return nil
	}
}
