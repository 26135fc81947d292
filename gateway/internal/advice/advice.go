// Package advice attaches to an error the command that an operator should run next, so that no code has to read the
// error's text.
package advice

import (
	"errors"

	"github.com/strandline-io/strandline/tiers"
)

// advised is a cause with its remedy.
type advised struct {
	cause  error
	remedy string // follows the cause in the text; empty if the cause has it
	next   string
}

func (a advised) Error() string { return a.cause.Error() + a.remedy }

func (a advised) Unwrap() error { return a.cause }

// Next returns err with a subcommand of strandline, including its own flags. It overrides any advice within err.
func Next(command string, err error) error { return advised{cause: err, next: command} }

// Recover is Next for an error whose text advises `strandline recover`.
func Recover(err error) error { return Next("recover", err) }

// RecoverBackup is Recover for a bucket that is gone.
func RecoverBackup(err error) error { return Next("recover --backup BACKUP", err) }

// RecoverBy is Recover for an error whose text lacks the remedy. It appends that to the cause, which stays when the
// stores give the error another operation.
func RecoverBy(err *tiers.Error, remedy string) error {
	err.Err = advised{err.Err, ": " + remedy, "recover"}
	return err
}

// Command returns the subcommand that err advises, or "".
func Command(err error) string {
	a, _ := errors.AsType[advised](err)
	return a.next
}

// Cause returns the cause of an error from RecoverBy without the remedy, or else err.
func Cause(err error) error {
	if a, ok := errors.AsType[advised](err); ok && a.remedy != "" {
		return Cause(a.cause)
	}
	return err
}
