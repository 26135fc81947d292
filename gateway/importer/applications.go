package importer

// The plan names the applications that will not simply resume after the cutover.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	transactionsTopic = "__transaction_state"
	sharesTopic       = "__share_group_state"

	transactionsNote = "the source has had transactional producers, whose state is not copied: " +
		"a Flink job needs a savepoint without a pending commit, as docs/reference/import.md explains"
	sharesCause = "cannot run here, because share groups are not supported, and its progress is not copied"
)

// applications does not fail, because a source need not allow these requests.
func (c *Cluster) applications(ctx context.Context, topics []sourceTopic, groups []group) (notes []string) {
	imported := namesOf(topics)
	listed, _ := c.admin.ListGroups(ctx)
	for _, l := range listed.Sorted() {
		used := slices.ContainsFunc(groups, func(g group) bool { return g.name == l.Group })
		switch {
		case strings.EqualFold(l.GroupType, "share") && c.mayShare(ctx, l, imported):
			notes = append(notes, fmt.Sprintf("share group %s %s", l.Group, sharesCause))
		case strings.EqualFold(l.GroupType, "streams") && used:
			notes = append(notes, fmt.Sprintf("group %s uses the streams protocol, which is not supported: "+
				"start the application here with group.protocol=classic", l.Group))
		}
	}
	all, _ := c.admin.ListTopicsWithInternal(ctx)
	if all.Has(transactionsTopic) {
		notes = append(notes, transactionsNote)
	}
	return append(notes, leftBehind(groups, all.Names(), imported)...)
}

// mayShare reports whether a share group may use one of the topics.
func (c *Cluster) mayShare(ctx context.Context, l kadm.ListedGroup, imported map[string]bool) bool {
	described, err := c.admin.DescribeShareGroups(ctx, l.Group)
	if err != nil || described[l.Group].Err != nil {
		return true
	}
	var used []string
	for _, m := range described[l.Group].Members {
		used = append(used, m.SubscribedTopicNames...)
	}
	offsets, _ := c.admin.DescribeShareGroupOffsets(ctx, l.Group)
	used = slices.AppendSeq(used, maps.Keys(offsets[l.Group].Offsets))
	return slices.ContainsFunc(used, func(t string) bool { return imported[t] })
}

func (d *LogDirs) applications(_ context.Context, topics []sourceTopic, groups []group) (notes []string) {
	if slices.Contains(d.all, sharesTopic) {
		notes = append(notes, "the source has had share groups; each "+sharesCause)
	}
	if slices.Contains(d.all, transactionsTopic) {
		notes = append(notes, transactionsNote)
	}
	return append(notes, leftBehind(groups, d.all, namesOf(topics))...)
}

// leftBehind describes the groups whose applications need topics that this run does not import.
func leftBehind(groups []group, all []string, imported map[string]bool) (notes []string) {
	for _, g := range groups {
		missing := slices.DeleteFunc(slices.Clone(all), func(t string) bool {
			return imported[t] || !slices.Contains(g.others, t) && !holdsState(t, g.name)
		})
		slices.Sort(missing)
		if len(missing) > 0 {
			notes = append(notes, fmt.Sprintf("group %s also uses %s, which this run does not import: "+
				"import all its topics before you start it here", g.name, strings.Join(abridged(missing), ", ")))
		}
	}
	return notes
}

// holdsState reports whether Kafka Streams or Quix Streams would give an application's own topic that name.
func holdsState(topic, group string) bool {
	return strings.HasPrefix(topic, group+"-") &&
		(strings.HasSuffix(topic, "-changelog") || strings.HasSuffix(topic, "-repartition")) ||
		strings.HasPrefix(topic, "changelog__"+group+"--") || strings.HasPrefix(topic, "repartition__"+group+"--")
}
