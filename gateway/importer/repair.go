package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/internal/walpack"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Repair offers the objects of a backup to a running node, which alone decides whether it needs them.
type Repair struct {
	// Trusted means that the backup has the node's own records at the lost offsets. NewRepair sets it if the node has
	// continued the backup's last round. Without it, data sets and any segments that the node does not list are
	// left out.
	Trusted bool

	api    *client.Client
	from   *backup.State
	topics map[string]*storedlog.Topic
}

// NewRepair reads the last complete round of the backup from.
func NewRepair(ctx context.Context, to *client.Client, from remote.Bucket) (*Repair, error) {
	state, err := backup.Read(ctx, from, nil, nil)
	if err != nil {
		return nil, err
	}
	topics, err := state.Topics()
	if err == nil {
		err = walpack.Verify(ctx, topics)
	}
	if err != nil {
		return nil, err
	}
	starts, err := to.Starts(ctx)
	if err != nil {
		return nil, err
	}
	return &Repair{Trusted: state.IsContinuedBy(starts.Marks), api: to, from: state, topics: topics}, nil
}

// Policies restores the modules and data sets that the topics use and the node has lost. missing is what the
// check of the bucket has found. It returns the restored settings as NAME=VALUE, each under one topic.
func (r *Repair) Policies(
	ctx context.Context, topics []string, missing []client.LostObjects,
) (restored map[string][]string, failed error) {
	node, err := r.api.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if of := r.from.Report.Cluster; node.ClusterID != of { // its data sets can have the same names
		return nil, fmt.Errorf("the backup is of cluster %s, but the node belongs to %s", of, node.ClusterID)
	}
	type setting struct{ Name, Value string }
	policies, checked := policyCopier{To: r.api, From: r.from.Source}, map[setting]bool{}
	restored = map[string][]string{}
	for _, topic := range topics {
		settings, err := r.api.Configs(ctx, topic)
		failed = errors.Join(failed, err)
		var named []setting // a module that exists can still be corrupt
		for _, s := range settings {
			named = append(named, setting{s.Name, s.Value})
		}
		for _, l := range missing { // includes the targets of rollbacks, which no setting shows
			if l.Topic == topic {
				named = append(named, setting{l.Setting, l.Value})
			}
		}
		for _, s := range named {
			if checked[s] {
				continue
			}
			checked[s] = true
			if lost, err := policies.repair(ctx, s.Name, s.Value, r.Trusted); err != nil {
				failed = errors.Join(failed, fmt.Errorf("restore %s, which topic %s uses: %w", s.Value, topic, err))
			} else if lost {
				restored[topic] = append(restored[topic], s.Name+"="+s.Value)
			}
		}
	}
	return restored, failed
}
