package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/storedlog"
)

// An import from a Bucket restores a Strandline topic. The topic is created with Kafka's settings, like any
// other. It gets its remaining settings, modules and data sets just before it opens, because a legal hold
// would keep its log start from being set, and its switch to object-first begins as it opens.

const disklessEnable = "diskless.enable"

// appliedLast reports whether a setting waits for the final step.
func appliedLast(name string) bool {
	return name == disklessEnable || strings.HasPrefix(name, "strandline.") || tiered(name)
}

func tiered(name string) bool {
	return strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.")
}

// effectiveSettings returns a topic's own settings, and the inherited ones that decide what is deleted.
func effectiveSettings(t *storedlog.Topic) map[string]string {
	all := map[string]string{}
	maps.Copy(all, t.Defaults)
	maps.Copy(all, t.Overrides)
	return all
}

func initialSettings(t *storedlog.Topic) map[string]string {
	all := effectiveSettings(t)
	maps.DeleteFunc(all, func(name, _ string) bool { return appliedLast(name) })
	return all
}

// checkErasures fails if the node has erased records from a topic that the source may still have.
func (im *Import) checkErasures(ctx context.Context, name string) error {
	if im.bucket == nil || im.bucket.AcceptErased {
		return nil
	}
	t := im.bucket.first[name]
	all, err := im.o.Admin.Erasures(ctx)
	for _, e := range all {
		copyOfIt := (e.Topic == name || e.Topic == t.Name) && e.RequestedAt.After(t.CreatedAt)
		if (copyOfIt || e.TopicID == t.ID.String()) && !t.Erasures[e.ID] {
			return permanent("the source lacks erase request %s, which topic %s had here at %s, so the import could bring "+
				"erased records back: use a newer backup, or add --accept-erased and repeat that request afterwards",
				e.ID, e.Topic, e.RequestedAt.Format(time.RFC3339))
		}
	}
	return err
}

// planRestore adds to the plan what the final step does, and what it cannot do on this node.
func (im *Import) planRestore(ctx context.Context) error {
	if im.bucket == nil {
		return nil
	}
	node, err := im.o.Admin.Cluster(ctx)
	im.untiered = node.Bucket == ""
	for i := range im.Plan.Topics {
		plan := &im.Plan.Topics[i]
		own := im.bucket.first[plan.Name].Overrides
		for _, name := range slices.Sorted(maps.Keys(own)) {
			switch _, pinned := im.o.Configs[name]; {
			case pinned || !appliedLast(name):
			case im.untiered && (tiered(name) || name == disklessEnable):
				im.note("%s: %s is not applied, because this node has no bucket", plan.Name, name)
			default:
				plan.Changes = append(plan.Changes, name+" is restored")
			}
		}
	}
	return err
}

// restoreSettings is the last step before the topics open.
func (im *Import) restoreSettings(ctx context.Context) error {
	if im.bucket == nil {
		return nil
	}
	for _, t := range im.healthy() {
		if t.err = im.checkErasures(ctx, t.name); t.err != nil {
			continue
		}
		changes, err := im.lastSettings(ctx, t.name)
		if err == nil && len(changes) > 0 {
			err = im.o.Admin.AlterConfigs(ctx, t.name, changes)
		}
		if err != nil {
			t.err = fmt.Errorf("restore the settings of topic %s: %w; correct that, or override the setting with --set, "+
				"and run the command again", t.name, err)
		}
	}
	return im.settle(ctx)
}

// lastSettings returns the changes that give a topic the source's settings, and installs what they name.
func (im *Import) lastSettings(ctx context.Context, topic string) (map[string]*string, error) {
	source, changes := im.bucket.first[topic], map[string]*string{}
	wanted, policies := effectiveSettings(source), policyCopier{im.o.Admin, im.bucket.objects}
	here, err := im.o.Admin.Configs(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, now := range here {
		name := now.Name
		value, known := wanted[name]
		_, own := source.Overrides[name]
		_, pinned := im.o.Configs[name]
		switch {
		case !known || pinned || name == disklessEnable || !own && value == now.Value:
			continue
		case tiered(name) && (im.untiered || name == "remote.storage.enable"): // the records are uploaded by now
			continue
		case !appliedLast(name) && value != now.Value: // this node has rejected it, or an operator has changed it
			continue
		}
		if value, err = policies.install(ctx, name, value); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		changes[name] = &value
	}
	return changes, nil
}

// wasObjectFirst reports whether a topic was object-first in the source, and has no such setting here.
func (im *Import) wasObjectFirst(topic string) bool {
	return im.bucket != nil && !im.untiered && im.bucket.first[topic].Overrides[disklessEnable] == "true" &&
		im.o.Configs[disklessEnable] == ""
}

// switchRestored makes such a topic object-first if it has opened as a classic one, because the node runs release
// 0.6.0 or has refused the switch.
func (im *Import) switchRestored(ctx context.Context, topic string) error {
	if !im.wasObjectFirst(topic) {
		return nil
	}
	err := im.retry(ctx, patience, func() error {
		return im.o.Admin.AlterConfigs(ctx, topic, map[string]*string{disklessEnable: new("true")})
	})
	if err != nil {
		return fmt.Errorf("topic %s is open, but not object-first yet: %w; run `strandline topic switch %[1]s`", topic, err)
	}
	return nil
}
