package gateway

import (
	"cmp"

	"github.com/strandline-io/strandline/gateway/internal/advice"
)

// NextCommand returns the subcommand of strandline, with its own flags, that an operator should run after Start
// has failed with err. It takes the same configuration as the node, and never discards anything. The operator replaces
// the word BACKUP with the URL of a backup.
func NextCommand(err error) string { return cmp.Or(advice.Command(err), "doctor") }
