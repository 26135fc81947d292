package gateway

import (
	"cmp"
	"errors"

	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers/wal"
)

// NextCommand returns the subcommand of strandline, with its own flags, that an operator should run after Start
// has failed with err. It takes the same configuration as the node, and never discards anything. The operator replaces
// the word BACKUP with the URL of a backup.
func NextCommand(err error) string {
	fallback := "doctor"
	if errors.Is(err, wal.ErrCorruptIndex) { // the tiers attach no advice
		fallback = "recover"
	}
	return cmp.Or(advice.Command(err), fallback)
}
