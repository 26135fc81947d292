package gateway

import (
	"errors"
	"regexp"

	"github.com/strandline-io/strandline/gateway/control"
)

// refusal is an error whose next command is not the one that its text names.
type refusal struct {
	error
	next string
}

func (r refusal) Unwrap() error { return r.error }

// advisedRecovery finds the advice in the errors of all layers, so the next command never differs from it.
var advisedRecovery = regexp.MustCompile("`strandline (recover(?: --backup BACKUP)?)`")

// NextCommand returns the subcommand of strandline, with its own flags, that an operator should run after Start
// has failed with err. It takes the same configuration as the node, and never discards anything. The operator replaces
// the word BACKUP with the URL of a backup.
func NextCommand(err error) string {
	if r, ok := errors.AsType[refusal](err); ok {
		return r.next
	}
	if err != nil && !errors.Is(err, control.ErrMarked) { // a backup as the bucket is more likely a mistake than a loss
		if advice := advisedRecovery.FindStringSubmatch(err.Error()); advice != nil {
			return advice[1]
		}
	}
	return "doctor"
}
