package partition

// Retention keeps records that a protected group has not read. A pass first reads the groups'
// offsets from the control database, outside the loop, and then decides.

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// queryGroups begins a pass of a topic with protected groups.
func (re *retentionEnforcer) queryGroups(s *state) {
	if !re.queryingGroups {
		re.queryingGroups = true
		s.todo = append(s.todo, groupsJob{s.tokens(), s.id, s.config.Retention.Groups})
	}
}

// groupsJob reads the committed offsets of the protected groups.
type groupsJob struct {
	tokens tokens
	id     Identity
	groups string // comma-separated
}

func (j groupsJob) point() Point { return pointAt("groups.read", j.id.Name, tiers.NoOffset) }

func (j groupsJob) run(ctx context.Context, t tools) outcome {
	o, err := t.unread(ctx, j.id, j.groups)
	return groupsDone{j, o, err}
}

// unread returns the lowest offset that one of the groups has not read. A group without a committed
// offset has read nothing.
func (t tools) unread(ctx context.Context, id Identity, groups string) (tiers.Offset, error) {
	first := plugins.Unprotected
	if groups == "" {
		return first, nil
	}
	for group := range strings.SplitSeq(groups, ",") {
		next, err := t.rows.Progress(ctx, id.ID, id.Gen, group)
		if err != nil {
			return 0, tiers.E(tiers.KindOf(err), "apply retention", id.Name.String(), "read the committed offset of group %s, which strandline.retention.protected.groups lists: %w", group, err)
		}
		first = min(first, max(next, 0))
	}
	return first, nil
}

// protect finds the protected group that is furthest behind, for which a policy's drops wait.
func (p *cleanPass) protect(ctx context.Context) error {
	if p.Policy == nil {
		return nil
	}
	p.Rules.Protected = plugins.Unprotected
	for group := range strings.SplitSeq(p.config.Retention.Groups, ",") {
		next, err := p.owner.tools().unread(ctx, p.owner.id, group)
		if err != nil {
			return err
		}
		if next < p.Rules.Protected {
			p.Rules.Protected, p.Rules.ProtectedBy = next, group
		}
	}
	return nil
}

type groupsDone struct {
	groupsJob
	unread tiers.Offset
	err    error
}

func (r groupsDone) on(s *state) {
	s.retention.queryingGroups = false
	switch {
	case s.offline() != nil || s.closing:
	case r.tokens != s.tokens() || r.groups != s.config.Retention.Groups:
		s.retention.at = s.now()
	case r.err != nil:
		s.retention.fail(s, r.err)
	default:
		s.retention.decide(s, s.now(), r.unread)
	}
}
