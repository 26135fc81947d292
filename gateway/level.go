package gateway

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

// useFormatGate exports the level of the node's format gate.
func (n *Node) useFormatGate(g *format.Gate) {
	n.format = g
	n.d.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "strandline_format_level",
		Help: "The format level in force. Releases that do not support it cannot start.",
	}, func() float64 { return float64(g.Level()) }))
}

// openFormatGate adopts the format level of a single node's control plane and bucket.
func (n *Node) openFormatGate(ctx context.Context) error {
	if n.journal != nil {
		n.useFormatGate(n.journal.Format)
	} else {
		stored, _ := n.store.(format.Mark)
		n.useFormatGate(format.NewGate(stored))
	}
	n.format.Log = n.d.Log
	return n.format.Resume(ctx)
}
