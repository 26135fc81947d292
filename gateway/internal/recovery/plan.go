package recovery

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// Plan describes a recovery. Arrays in its JSON form are never null.
type Plan struct {
	Found []Finding `json:"found"`
	// Action is "start" if the database stays as it is, "take-over", "rebuild" or "refuse".
	Action Action `json:"action"`
	// Summary describes the action. It is empty after a refusal, and if there is nothing to recover.
	Summary string `json:"summary"`
	// Bucket is the one that the nodes must use afterwards.
	Bucket string `json:"bucket"`

	Lost []Loss `json:"lost"`
	// Unconfirmed has the offsets that are lost unless a disk of a cluster has them. Unknown names them too.
	Unconfirmed []Loss `json:"unconfirmed"`
	// Missing describes what else is known to be lost, and Unknown what may be.
	Missing []string `json:"missing"`
	Unknown []string `json:"unknown"`
	Notes   []string `json:"notes"`
	// Next has the operator's remaining steps, in order.
	Next []string `json:"next"`

	Applied bool            `json:"applied"`
	Rebuild *rebuild.Report `json:"rebuild,omitempty"`
}

// Finding is the state of one store.
type Finding struct {
	Store  string `json:"store"` // disk, database, bucket or backup
	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
}

// Loss is a range of a partition's offsets that no store has.
type Loss struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Start     tiers.Offset `json:"start"`
	End       tiers.Offset `json:"end"`
}

func (l Loss) String() string {
	return fmt.Sprintf("%s/%d, offsets [%d,%d)", l.Topic, l.Partition, l.Start, l.End)
}

// Whole reports whether nothing is known to be lost.
func (p *Plan) Whole() bool { return len(p.Lost)+len(p.Missing) == 0 }

// WriteTo writes the plan as human-readable text.
func (p *Plan) WriteTo(w io.Writer) (int64, error) {
	var b strings.Builder
	for _, f := range p.Found {
		human.Fprintf(&b, "%-9s %s\n", f.Store, strings.TrimSuffix(f.State+", "+f.Detail, ", "))
	}
	switch {
	case p.Action == Refuse:
	case p.Summary == "":
		b.WriteString("\nnothing to recover\n")
		writeSome(&b, "note", p.Notes)
	default:
		human.Fprintf(&b, "\nplan: %s\n", p.Summary)
		if p.Whole() && len(p.Unknown) == 0 {
			b.WriteString("lost: nothing that is known\n")
		}
		p.WriteAdditions(&b, Plan{})
		writeSome(&b, "then", p.Next)
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// WriteAdditions writes the losses and notes that were added since shown was copied from p.
func (p *Plan) WriteAdditions(w io.Writer, shown Plan) {
	var lost []string
	for _, l := range p.Lost[len(shown.Lost):] {
		lost = append(lost, l.String())
	}
	writeSome(w, "lost", append(lost, p.Missing[len(shown.Missing):]...))
	writeSome(w, "may be lost", p.Unknown[len(shown.Unknown):])
	writeSome(w, "note", p.Notes[len(shown.Notes):])
}

// Postpone removes the rebuild from a plan, because it cannot run until the operator has accepted a loss.
func (p *Plan) Postpone() {
	p.Action, p.Summary, p.Rebuild, p.Notes = Start, "", nil, []string{}
	p.Next = []string{"repeat this command, which then shows how to accept the remaining loss"}
	if p.Whole() {
		p.Missing = append(p.Missing, "part of the write-ahead log")
	}
}

// Extend appends what only the plan from a rebuild's final report has. It removes nothing, because the rebuild has
// replaced some of the evidence on the disk.
func (p *Plan) Extend(final *Plan) {
	type partition struct {
		topic string
		index int32
	}
	named := map[partition][]seal.Range{}
	for _, l := range p.Lost {
		id := partition{l.Topic, l.Partition}
		named[id] = append(named[id], seal.Range{From: l.Start, End: l.End})
	}
	for _, l := range final.Lost {
		for _, r := range without([]seal.Range{{From: l.Start, End: l.End}}, named[partition{l.Topic, l.Partition}]) {
			p.Lost, p.Next = append(p.Lost, Loss{l.Topic, l.Partition, r.From, r.End}), final.Next
		}
	}
	p.Missing, p.Unknown = union(p.Missing, final.Missing), union(p.Unknown, final.Unknown)
	p.Notes, p.Unconfirmed = union(p.Notes, final.Notes), union(p.Unconfirmed, final.Unconfirmed)
}

func union[T comparable](lines, more []T) []T {
	for _, line := range more {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

func writeSome(w io.Writer, label string, lines []string) {
	const most = 50
	for _, line := range lines[:min(len(lines), most)] {
		human.Fprintf(w, "%s: %s\n", label, line)
	}
	if len(lines) > most {
		human.Fprintf(w, "%s: %d more, which --json lists\n", label, len(lines)-most)
	}
}
