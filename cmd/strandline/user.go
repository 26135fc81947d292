package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/users"
)

func userCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "user", Short: "Manage SASL users"}
	group(cmd)
	cmd.AddCommand(userCreateCommand(), userListCommand(), userPasswordCommand(), userDeleteCommand())
	return cmd
}

func userCreateCommand() *cobra.Command {
	var a adminFlags
	var p passwordFlag
	cmd := &cobra.Command{
		Use:     "create USER",
		Short:   "Create a user",
		Long:    "Create a user. " + passwordDoc,
		Example: "  strandline user create billing\n  strandline user create billing --password-file /run/secrets/billing\n  pwgen 20 1 | strandline user create billing --password-file -",
		Args:    exactly("the name of the user"),
		RunE: func(c *cobra.Command, args []string) error {
			u, err := p.user(c, args[0])
			if err != nil {
				return err
			}
			if err := a.client().CreateUser(c.Context(), client.NewUser{Name: u.Name, Password: admin.PasswordOf(u)}); err != nil {
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "created user %s\n", u.Name)
			return err
		},
	}
	a.addAddress(cmd)
	p.add(cmd)
	return cmd
}

func userPasswordCommand() *cobra.Command {
	var a adminFlags
	var p passwordFlag
	cmd := &cobra.Command{
		Use:   "password USER",
		Short: "Change a user's password",
		Long: "Change a user's password. " + passwordDoc + `

New connections need the new password immediately. Existing connections stay open for up
to kafka.session_lifetime. To rotate without downtime, create a second user, move the
clients to it, then delete the first.`,
		Args: exactly("the name of the user"),
		RunE: func(c *cobra.Command, args []string) error {
			u, err := p.user(c, args[0])
			if err != nil {
				return err
			}
			if err := a.client().SetPassword(c.Context(), u.Name, admin.PasswordOf(u)); err != nil {
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "changed the password of user %s\n", u.Name)
			return err
		},
	}
	a.addAddress(cmd)
	p.add(cmd)
	return cmd
}

func userListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the users",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			us, err := a.client().Users(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, us)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "USER\tCREATED\tPASSWORD SINCE")
			for _, u := range us {
				human.Fprintf(tw, "%s\t%s\t%s\n", u.Name, timeText(u.CreatedAt.UnixMilli()), timeText(u.ChangedAt.UnixMilli()))
			}
			return tw.Flush()
		},
	}
	a.add(cmd)
	return cmd
}

func userDeleteCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "delete USER",
		Short: "Delete a user and close its connections",
		Args:  exactly("the name of the user"),
		RunE: func(c *cobra.Command, args []string) error {
			effect := "deleting user " + args[0] + " means that its clients are locked out"
			refusal := func() error { return a.client().PreviewDeleteUser(c.Context(), args[0]) }
			if err := confirmPossible(c, effect, refusal); err != nil {
				return err
			}
			if err := a.client().DeleteUser(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := human.Fprintf(c.OutOrStdout(), "deleted user %s\n", args[0])
			return err
		},
	}
	a.addAddress(cmd)
	addConsentFlags(cmd, "confirm the deletion")
	return cmd
}

const passwordDoc = `The password is read from a prompt, a file or standard input,
because arguments are visible to other users. Only derived keys are sent to the node.`

// passwordFlag is the --password-file flag.
type passwordFlag struct{ file string }

func (p *passwordFlag) add(c *cobra.Command) {
	c.Flags().StringVar(&p.file, "password-file", "", "file whose first line is the password; - is standard input (default: prompt)")
}

// user reads the password and returns a user with the keys derived from it.
func (p *passwordFlag) user(c *cobra.Command, name string) (control.User, error) {
	if err := control.CheckUserName("check user", name); err != nil { // before prompting
		return control.User{}, usageError{err}
	}
	password, err := p.read(c)
	if err != nil {
		return control.User{}, err
	}
	u, err := users.NewUser(name, password)
	if err != nil {
		return control.User{}, usageError{err}
	}
	return u, nil
}

func (p *passwordFlag) read(c *cobra.Command) (string, error) {
	switch p.file {
	case "-":
		return firstLine(c.InOrStdin())
	case "":
		return promptPassword(c)
	}
	f, err := os.Open(p.file)
	if err != nil {
		return "", fmt.Errorf("read the password: %w", err)
	}
	line, err := firstLine(f)
	return line, errors.Join(err, f.Close())
}

func firstLine(r io.Reader) (string, error) {
	raw, err := io.ReadAll(io.LimitReader(r, 64<<10))
	if err != nil {
		return "", fmt.Errorf("read the password: %w", err)
	}
	line, _, _ := strings.Cut(string(raw), "\n")
	return strings.TrimSuffix(line, "\r"), nil
}

// promptPassword prompts for the password twice, without echo.
func promptPassword(c *cobra.Command) (string, error) {
	terminal, ok := c.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(terminal.Fd())) {
		return "", usageError{errors.New("cannot prompt for the password without a terminal: use --password-file FILE, or - for standard input")}
	}
	var typed [2]string
	for i, question := range []string{"Password: ", "Repeat password: "} {
		fmt.Fprint(c.ErrOrStderr(), question)
		raw, err := term.ReadPassword(int(terminal.Fd()))
		fmt.Fprintln(c.ErrOrStderr())
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		typed[i] = string(raw)
	}
	if typed[0] != typed[1] {
		return "", errors.New("the passwords do not match; nothing was changed")
	}
	return typed[0], nil
}
