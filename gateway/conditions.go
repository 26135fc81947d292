package gateway

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/internal/certs"
	conditions "github.com/strandline-io/strandline/gateway/internal/health"
)

// observe adds the facts of the components that the admin server does not know.
func (n *Node) observe(facts *conditions.Node) {
	facts.DelayedWrites = n.evictor.Warnings()
	facts.Unchecked, facts.ReadOnly = n.pending.Err(), n.refusal != nil
	facts.TakeOver, facts.ConfigFlags = n.takeOver.Progress(), configFlags(n.d.Config)
	facts.Reloads = n.watched().Warnings()
	for _, w := range n.watched() {
		if keys, ok := w.Source.(*certs.Keyring); ok {
			facts.Certificates = append(facts.Certificates, keys.Expiring()...)
		}
	}
}

// configFlags returns the flags by which the node found its stores. The environment applies again by itself.
func configFlags(entries []Entry) (flags string) {
	var file string
	for _, e := range entries {
		if path, ok := strings.CutPrefix(e.Source, "file "); ok {
			file = " --config " + conditions.ShellWord(lineSuffix.ReplaceAllString(path, ""))
		} else if strings.HasPrefix(e.Source, "flag") && slices.Contains([]string{"data_dir", "bucket", "control"}, e.Key) {
			flags += " " + strings.TrimPrefix(e.Source, "flag ") + " " + conditions.ShellWord(e.Value)
		}
	}
	return file + flags
}

var lineSuffix = regexp.MustCompile(`:\d+$`)

// databaseTest returns the test of the control database, or nil if that is not PostgreSQL.
func (n *Node) databaseTest() func(context.Context) conditions.Database {
	store, ok := n.store.(*postgres.Store)
	if !ok {
		return nil
	}
	return func(ctx context.Context) (d conditions.Database) {
		d.NoStandby, d.Err = store.Probe(ctx)
		if d.Err == nil && !d.NoStandby {
			d.Settings, _ = store.Warnings(ctx) // a busy pool is no fault of the database
		}
		return d
	}
}
