package main

// Every command gets its consent here. With --dry-run it shows the change and stops, even with --yes. With --yes
// it proceeds. Otherwise it asks on a terminal. Without one, each command does what scripts have always seen it
// do: it refuses with exit status 2, or proceeds with a warning.

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// addConsentFlags adds --yes and --dry-run to a command that has its RunE.
func addConsentFlags(cmd *cobra.Command, yesUsage string) {
	cmd.Flags().Bool("yes", false, yesUsage)
	addDryRun(cmd)
}

// addDryRun adds --dry-run to a command that has its RunE, and makes a dryRunEnd a success.
func addDryRun(cmd *cobra.Command) {
	cmd.Flags().Bool("dry-run", false, "show what would happen, and change nothing")
	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error {
		err := run(c, args)
		if end, ok := errors.AsType[dryRunEnd](err); ok {
			return end.print(c)
		}
		return err
	}
}

// dryRunEnd stops a command before its change. It is an error so that no caller can mistake it for consent.
type dryRunEnd struct {
	preview any // the output with --json
}

func (dryRunEnd) Error() string { return "dry run: nothing was changed" }

func (e dryRunEnd) print(c *cobra.Command) error {
	if isSet(c, "json") {
		return printJSON(c, e.preview)
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), e.Error())
	return err
}

// isSet reports whether a command has a boolean flag, and it is true.
func isSet(c *cobra.Command, flag string) bool {
	f := c.Flags().Lookup(flag)
	return f != nil && f.Value.String() == "true"
}

func isDryRun(c *cobra.Command) bool { return isSet(c, "dry-run") }

// confirmed reports whether the flags alone permit the change. Commands that are a dry run without --yes need
// nothing else, and never ask.
func confirmed(c *cobra.Command) bool { return isSet(c, "yes") && !isDryRun(c) }

// asks reports whether confirm would put its question to a person.
func asks(c *cobra.Command) bool { return !isSet(c, "yes") && !isDryRun(c) && interactive(c) }

// question describes a change whose preview the command has printed.
type question struct {
	text    string // default: "Apply the change?"
	refusal string // the error if nobody can be asked; default: "nothing was changed"
	preview any    // the output of a dry run with --json

	harmless bool // the change removes nothing, so only --dry-run stops it
	optional bool // if nobody can be asked, the change proceeds with a warning
	noInput  bool // the command has consumed its standard input, so nobody can be asked
}

// confirm returns nil if the change may proceed.
func confirm(c *cobra.Command, q question) error {
	switch {
	case isDryRun(c):
		return dryRunEnd{q.preview}
	case confirmed(c), q.harmless:
		return nil
	case asks(c) && !q.noInput:
		return ask(c, cmp.Or(q.text, "Apply the change?"))
	case !q.optional:
		return usageError{errors.New(cmp.Or(q.refusal, "nothing was changed") + ": pass --yes to confirm")}
	}
	fmt.Fprintln(c.ErrOrStderr(),
		"warning: applying the change without confirmation, because the input or the output is not a terminal")
	return nil
}

// confirmPossible is confirmEffect for a change whose dry run only shows whether the node would refuse it.
func confirmPossible(c *cobra.Command, effect string, dryRun func() error) error {
	if isDryRun(c) {
		return endDryRun(c, effect, dryRun())
	}
	return confirmEffect(c, effect)
}

// endDryRun prints an effect, unless the node has answered its dry run with a refusal.
func endDryRun(c *cobra.Command, effect string, answer error) error {
	if answer != nil && !lacksPreview(answer) {
		return answer
	}
	preview := map[string]string{"effect": effect}
	fmt.Fprintln(c.ErrOrStderr(), escapeLines(effect))
	if answer != nil {
		preview["incomplete"] = uncheckedText(answer)
		fmt.Fprintln(c.ErrOrStderr(), "warning:", escapeLines(preview["incomplete"]))
	}
	return dryRunEnd{preview}
}

// withIncomplete adds a reason, if any, to the result of endDryRun, unless that has one.
func withIncomplete(err error, reason string) error {
	end, _ := errors.AsType[dryRunEnd](err)
	if preview, ok := end.preview.(map[string]string); ok && reason != "" {
		preview["incomplete"] = cmp.Or(preview["incomplete"], reason)
	}
	return err
}

// lacksPreview reports whether a node runs a release without a preview's route, or the token may not use it.
func lacksPreview(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Kind == "forbidden" || client.LacksRoute(err)
}

// uncheckedText explains an error of which lacksPreview is true. The dry run still succeeds, so that scripts keep
// working during an upgrade, and the node checks the action itself.
func uncheckedText(err error) string {
	cause := err.Error()
	if client.LacksRoute(err) {
		cause = "a node runs an earlier release, which has no dry run for this"
	}
	return "the preview is incomplete, and the change may be refused: " + cause
}

// confirmEffect is confirm for a change whose whole preview is one clause, such as "this deletes group g".
func confirmEffect(c *cobra.Command, effect string) error {
	if isDryRun(c) || asks(c) {
		fmt.Fprintln(c.ErrOrStderr(), escapeLines(effect))
	}
	return confirm(c, question{refusal: effect, preview: map[string]string{"effect": effect}})
}

// ask reads an answer. Any but yes is an error, as is an interrupt.
func ask(c *cobra.Command, text string) error {
	fmt.Fprint(c.ErrOrStderr(), text, " [y/N] ")
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n') // the end of the input is a no
		answers <- keyword(line)
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
	case <-c.Context().Done():
	}
	return usageError{errors.New("nothing was changed")}
}

// keyboard is an input at which a person answers although it is no terminal. Tests supply one.
type keyboard interface{ attended() }

// interactive reports whether the command may ask a question. A script that captures the output
// would never see it.
func interactive(c *cobra.Command) bool {
	_, attended := c.InOrStdin().(keyboard)
	return attended || isTerminal(c.InOrStdin()) && isTerminal(c.ErrOrStderr()) && isTerminal(c.OutOrStdout())
}

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
