package importer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// planPatience is how long the plan waits for a partition that is changing its leader.
const planPatience = 5 * time.Second

// Plan describes what an import will do.
type Plan struct {
	Topics   []TopicPlan `json:"topics"`
	Groups   []string    `json:"groups"`   // whose offsets will be copied
	Problems []string    `json:"problems"` // reasons why the copy may be incomplete, which need confirmation
	Notes    []string    `json:"notes"`
}

// The values of TopicPlan.Action.
const (
	Create = "create"
	Resume = "resume"
	Done   = "done" // the topic was already imported and opened
	Open   = "open" // the source has deleted the topic, so the copy opens as it is
	Skip   = "skip" // the topic cannot be imported
)

// TopicPlan describes the import of one topic.
type TopicPlan struct {
	Name       string            `json:"name"`
	Action     string            `json:"action"`
	Partitions []Range           `json:"partitions"` // the source's offsets
	Configs    map[string]string `json:"configs"`
	Skipped    map[string]string `json:"skipped_configs,omitempty"` // with the reasons
	Changes    []string          `json:"changes,omitempty"`         // how the settings differ from the source's
	Error      string            `json:"error,omitempty"`           // why the action is Skip
}

// Range is the half-open range of offsets [Start, End).
type Range struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// New reads the source and plans the import. It changes nothing.
func New(ctx context.Context, o Options) (*Import, error) {
	im := &Import{
		o: o, known: map[string]string{}, answers: map[string]bool{}, checks: map[string]client.Import{},
		refreshed: time.Now(), watchAt: time.Now().Add(refreshEvery),
	}
	d, err := o.Source.describe(ctx, im.selection())
	if err != nil {
		return nil, err
	}
	im.bucket, _ = o.Source.(*Bucket)
	im.live, im.origin = d.live, d.origin
	im.Plan = Plan{
		Groups: []string{}, Problems: append([]string{}, d.problems...),
		Notes: append([]string{}, d.notes...),
	}
	here, err := im.readTarget(ctx)
	if err != nil {
		return nil, err
	}
	if err := im.planDeleted(d, here); err != nil {
		return nil, err
	}
	var done []sourceTopic
	for _, s := range d.topics {
		if errors.Is(s.err, errDeleted) {
			continue
		}
		if err := im.planTopic(ctx, s, here); err != nil {
			return nil, err
		}
		if im.Plan.Topics[len(im.Plan.Topics)-1].Action == Done {
			done = append(done, s)
		}
	}
	late := abridged(im.lateWrites(ctx, done))
	im.Plan.Notes = append(im.Plan.Notes, late...)
	switch {
	case len(im.topics)+len(im.orphans) > 0:
		if err := im.planOffsets(ctx); err != nil {
			return im, err
		}
		return im, im.planRestore(ctx)
	case len(im.failed) > 0:
		return nil, im.Failure()
	case len(im.Plan.Topics) == 0:
		return nil, errors.New("the source has no topics")
	case len(late) > 0:
		return nil, fmt.Errorf("the topics were already imported and opened, "+
			"and an import never overwrites a topic, but:\n  %s", strings.Join(late, "\n  "))
	}
	return nil, errors.New("nothing to do: the topics were already imported and opened" + im.exceptDeleted() +
		", and an import never overwrites a topic")
}

func (im *Import) note(format string, args ...any) {
	im.Plan.Notes = append(im.Plan.Notes, fmt.Sprintf(format, args...))
}

// copiesFromSource reports whether t is an unfinished copy of a topic that this source has or had.
func (im *Import) copiesFromSource(t client.Topic) bool {
	return im.origin != "" && t.Import != nil && strings.HasPrefix(t.Import.Source, im.origin)
}

// planDeleted handles the topics that the source does not have. Their copies are never deleted, and
// open only if they are named.
func (im *Import) planDeleted(d description, here target) error {
	for _, s := range d.topics {
		if !errors.Is(s.err, errDeleted) {
			continue
		}
		t := here.topics[s.name]
		if !im.copiesFromSource(t) {
			return fmt.Errorf("find topic %s: %w", s.name, s.err)
		}
		im.orphans = append(im.orphans, t)
		im.Plan.Topics = append(im.Plan.Topics, TopicPlan{Name: s.name, Action: Open, Configs: t.Configs})
		im.Plan.Problems = append(im.Plan.Problems,
			s.name+": the source has deleted the topic, so the copy may lack its last records and its groups")
	}
	for _, name := range slices.Sorted(maps.Keys(here.topics)) {
		if len(im.o.Topics) == 0 && im.copiesFromSource(here.topics[name]) &&
			!slices.ContainsFunc(d.topics, func(s sourceTopic) bool { return s.name == name }) {
			im.note("%s", deletedText(name))
			im.closed = append(im.closed, name)
		}
	}
	return nil
}

func deletedText(name string) string {
	return fmt.Sprintf("%s: the source has deleted the topic; the copy stays closed "+
		"until you delete it, or name it in a final step", name)
}

// planTopic adds a topic to the plan and to the run. It returns only errors that a retry may resolve.
func (im *Import) planTopic(ctx context.Context, s sourceTopic, here target) error {
	t, plan := &topic{tombstoneLife: -1}, TopicPlan{Name: s.name}
	t.update(s)
	err := s.err
	if err == nil {
		err = im.planSettings(ctx, t, here, &plan)
	}
	switch {
	case err != nil && s.err == nil && transient(err):
		return err
	case err != nil:
		plan.Action, plan.Error = Skip, err.Error()
		im.failed = append(im.failed, topicError{s.name, err})
	case plan.Action != Done:
		im.topics = append(im.topics, t)
	}
	im.known[s.name], im.Plan.Topics = s.identity, append(im.Plan.Topics, plan)
	return nil
}

func (im *Import) planSettings(ctx context.Context, t *topic, here target, plan *TopicPlan) error {
	if old := here.topics[t.name]; im.copiesFromSource(old) && old.Import.Source != t.identity {
		return permanent("the source has deleted topic %s and created it again: "+
			"delete the topic in Strandline, and run the command again", t.name)
	}
	if err := im.checkErasures(ctx, t.name); err != nil {
		return err
	}
	planned, err := im.begin(ctx, t, t.count, true)
	if im.bucket != nil && isKind(err, tiers.TopicExists) {
		return fmt.Errorf("%w; --as gives the copy another name", err)
	}
	if err != nil {
		return err
	}
	plan.Configs, plan.Skipped = planned.Topic.Configs, planned.Skipped
	switch {
	case planned.Topic.Import == nil:
		plan.Action = Done
	case planned.Topic.ID == "":
		plan.Action, t.fresh = Create, true
	default:
		plan.Action, t.groups = Resume, here.groups[t.name]
		_, marked := here.settings[t.name]
		t.unchecked = !marked
		if err := im.readWanted(ctx, t); err != nil {
			return err
		}
		m := merge(planned.Topic.Configs, here.settings[t.name], im.o.Configs, t)
		if len(im.o.Configs) > 0 {
			if _, err := im.o.Admin.CheckConfigs(ctx, t.name, m.changes); err != nil {
				return err
			}
		}
		plan.Configs, plan.Skipped, plan.Changes = m.result(), t.skipped, m.describe()
		if m.mayRemoveMore() {
			im.note("%s: if the changed settings would remove records, the final step needs a confirmation "+
				"on a terminal, and otherwise keeps safer ones", t.name)
		}
	}
	t.planned = plan.Configs
	return nil
}

// planOffsets adds the partitions' offsets, the groups, and what will surprise after the cutover.
func (im *Import) planOffsets(ctx context.Context) error {
	began := time.Now()
	err := im.retry(ctx, patience, func() (err error) { // a partition or group may be changing its leader
		if im.seen, err = im.observe(ctx); err == nil && time.Since(began) < planPatience {
			for _, t := range im.topics {
				if t.err != nil && transient(t.err) {
					return t.err
				}
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, g := range im.seen.groups {
		im.Plan.Groups = append(im.Plan.Groups, g.name)
	}
	im.Plan.Notes = append(im.Plan.Notes, im.missingGroups()...)
	for _, name := range im.o.SkipGroups {
		if !im.skips("*") && !slices.Contains(im.seen.skipped, name) {
			im.note("--skip-group %s matches no group that uses these topics", name)
		}
	}
	if im.live && len(im.seen.groups)+len(im.seen.skipped) == 0 && !im.skips("*") {
		im.note("the source lists no group that uses these topics; " +
			"if it lists only running groups, as Event Hubs does, name the others with --group")
	}
	for i, plan := range im.Plan.Topics {
		for _, b := range im.seen.bounds[plan.Name] {
			im.Plan.Topics[i].Partitions = append(im.Plan.Topics[i].Partitions, Range{int64(b.start), int64(b.stable)})
		}
	}
	for _, t := range im.topics {
		if t.err != nil {
			im.note("%s: %v", t.name, t.err)
		}
	}
	if im.bucket == nil { // the plan of a restore has dealt with retention
		im.Plan.Notes = append(im.Plan.Notes, im.expiryNotes(ctx, im.topics, im.seen.bounds)...)
	}
	im.Plan.Notes = slices.Concat(im.Plan.Notes,
		im.o.Source.applications(ctx, im.sources(), im.seen.groups), im.targetGroupNotes(ctx))
	return nil
}

// missingGroups describes the groups that were named or seen before, and have no offsets now.
func (im *Import) missingGroups() (out []string) {
	for _, name := range im.expectedGroups() {
		if !im.skips(name) && !slices.ContainsFunc(im.seen.groups, func(g group) bool { return g.name == name }) {
			out = append(out, fmt.Sprintf(
				"group %s has no offsets of these topics in the source, and is not copied", name))
		}
	}
	return out
}
