package partition

// One opening can meet several losses, and fails at the first. If the operator accepts that one while a replica is
// stopped, the others must not go with it, because that replica may have their last copy. Each refusal therefore
// carries what it has named, and each step that gives something up checks that a refusal has named it.

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// lossKind is what an opening log gives up at some offsets.
type lossKind uint8

const (
	ofRecords         lossKind = iota
	ofCommits                  // the WAL continues after segments or a disk that it does not know
	ofAnchor                   // the segment from which a sealed log takes its producer state
	ofExcludedUploads          // segments that only an unverified checkpoint shows as discarded
	ofProof                    // a log that may be from before a rollback continues without it
)

type loss struct {
	kind    lossKind
	offsets local.Range
}

func lostRecords(from, end tiers.Offset) loss {
	return loss{ofRecords, local.Range{From: from, To: end}}
}

// lostAnywhere is a loss whose refusal names no range.
func lostAnywhere(kind lossKind) loss { return loss{kind, local.Range{To: noLimit}} }

// refusal is a failure to open that ends once its losses are accepted.
type refusal struct {
	error
	losses []loss
}

func (r refusal) Unwrap() error { return r.error }

// refuse adds the losses that err has named.
func refuse(err error, losses ...loss) error { return &refusal{err, losses} }

// ShownLosses has the losses that failures of Open have named. It is a value, and its zero value has none.
type ShownLosses struct{ losses []loss }

// With adds the losses that an error of Open names.
func (s ShownLosses) With(err error) ShownLosses {
	return ShownLosses{slices.Concat(s.losses, s.newIn(err))}
}

// Lacks reports whether an error of Open names another loss.
func (s ShownLosses) Lacks(err error) bool { return len(s.newIn(err)) > 0 }

func (s ShownLosses) newIn(err error) []loss {
	r, ok := errors.AsType[*refusal](err)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.losses), s.has)
}

func (s ShownLosses) has(l loss) bool {
	for at := l.offsets.From; at < l.offsets.To; {
		i := slices.IndexFunc(s.losses, func(shown loss) bool {
			return shown.kind == l.kind && shown.offsets.From <= at && at < shown.offsets.To
		})
		if i < 0 {
			return false
		}
		at = s.losses[i].offsets.To
	}
	return true
}

// accepts reports whether the operator has accepted a loss.
func (d Deps) accepts(l loss) bool {
	return d.AcceptLoss && (d.AcceptOnly == nil || d.AcceptOnly.has(l))
}
