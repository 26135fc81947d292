package importer

// The set of topics changes during a run: the source adds and deletes some, another run opens some,
// and some fail. None of that stops the others.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// refreshEvery is the time between two looks at the source's topics, settings and groups.
const refreshEvery = 5 * time.Second

// topic is a topic that is not open yet.
type topic struct {
	sourceTopic
	tombstoneLife time.Duration // delete.retention.ms; negative unless the source has compacted the topic
	target        client.Topic
	partitions    []*partition
	ends          []atomic.Int64 // of the partitions, for Progress

	fresh      bool // this run creates it
	unchecked  bool // an earlier release may have copied batches without correcting them
	unanswered bool // a request to open it failed, but may have taken effect

	planned       settings          // as the plan shows them
	wanted        settings          // the overrides that configs amount to; nil until readWanted
	skipped       map[string]string // why the others do not apply
	originsStored time.Time

	groups       []string // that have used the topic
	groupsStored time.Time

	err          error // stops the work on this topic until settle
	failingSince time.Time
	failingAt    int64 // the sum of ends at that time
	warned       []string
}

// update takes a new description of the source's topic.
func (t *topic) update(s sourceTopic) {
	if !maps.Equal(t.configs, s.configs) {
		t.wanted = nil
	}
	s.everCompacted = t.everCompacted || settings(s.configs).compacts()
	t.sourceTopic = s
	if ms, err := strconv.ParseInt(s.configs["delete.retention.ms"], 10, 64); err == nil && s.everCompacted {
		t.tombstoneLife = time.Duration(min(ms, 1<<43)) * time.Millisecond
	}
}

func (t *topic) warnOnce(im *Import, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(t.warned, text) {
		t.warned = append(t.warned, text)
		im.o.Warn("%s", text)
	}
}

// stuckFor returns how long the topic has been failing without copying anything.
func (t *topic) stuckFor() time.Duration {
	var sum int64
	for i := range t.ends {
		sum += t.ends[i].Load()
	}
	if t.failingSince.IsZero() || sum != t.failingAt {
		t.failingSince, t.failingAt = time.Now(), sum
	}
	return time.Since(t.failingSince)
}

// topicError is an error that concerns one topic.
type topicError struct {
	topic string
	error
}

func (e topicError) Unwrap() error { return e.error }

func (im *Import) healthy() []*topic {
	return slices.DeleteFunc(slices.Clone(im.topics), func(t *topic) bool { return t.err != nil })
}

func (im *Import) sources() (out []sourceTopic) {
	for _, t := range im.topics {
		out = append(out, t.sourceTopic)
	}
	return out
}

func (im *Import) selection() selection {
	return selection{
		names: im.o.Topics, groups: !im.skips("*"), settings: im.o.AdoptSettings, given: im.o.Configs, skips: im.skips,
	}
}

func (im *Import) skips(group string) bool {
	return slices.Contains(im.o.SkipGroups, group) || slices.Contains(im.o.SkipGroups, "*")
}

// settle ends a step. It gives up on the topics whose error is permanent or has lasted too long, and
// returns the transient error of another, if there is one.
func (im *Import) settle(ctx context.Context) (retry error) {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if len(im.healthy()) < len(im.topics) {
		im.dropOpened(ctx)
	}
	failed := len(im.failed)
	im.topics = slices.DeleteFunc(im.topics, func(t *topic) bool {
		err := t.err
		t.err = nil
		switch {
		case err == nil:
			return false
		case errors.Is(err, errDeleted):
			im.deleted(t)
		case !transient(err):
			im.failed = append(im.failed, topicError{t.name, err})
		case im.patience > 0 && t.stuckFor() > im.patience:
			im.failed = append(im.failed, topicError{t.name, fmt.Errorf("%w; run the command again to resume", err)})
		default:
			if retry == nil || isRace(err) {
				retry = topicError{t.name, err}
			}
			return false
		}
		return true
	})
	for _, f := range im.failed[failed:] {
		if len(im.topics) > 0 {
			im.o.Warn("%s is not imported, and the other topics continue: %v", f.topic, f.error)
		}
	}
	return retry
}

// deleted leaves the copy of a topic that the source has deleted. If the source only seemed to, or
// creates the topic again, refresh finds it.
func (im *Import) deleted(t *topic) {
	delete(im.known, t.name)
	if t.target.ID == "" && t.fresh {
		im.o.Warn("%s: the source deleted the topic before anything was copied", t.name)
	} else {
		im.o.Warn("%s", deletedText(t.name))
		im.closed = append(im.closed, t.name)
	}
	im.gone = append(im.gone, t.name)
}

// Outcome describes the topics after Finish or Follow has returned nil.
func (im *Import) Outcome() string { return "the topics are open" + im.exceptDeleted() }

func (im *Import) exceptDeleted() string {
	if len(im.closed) == 0 {
		return ""
	}
	return except(im.closed) + ", which the source has deleted"
}

func except(closed []string) string {
	if len(closed) == 0 {
		return ""
	}
	return ", except " + strings.Join(slices.Sorted(slices.Values(closed)), ", ")
}

// Failure describes the topics that were given up, or is nil.
func (im *Import) Failure() error {
	failed := slices.Clone(im.failed)
	for _, name := range im.gone {
		if len(im.o.Topics) > 0 || im.opened+len(im.topics) == 0 {
			failed = append(failed, topicError{name, errors.New(deletedText(name))})
		}
	}
	if len(failed) == 0 {
		return nil
	}
	var names, causes []string
	for _, f := range failed {
		names = append(names, f.topic)
		if !slices.Contains(causes, f.Error()) {
			causes = append(causes, f.Error())
		}
	}
	if len(causes) == 1 && im.opened+len(im.topics) == 0 {
		return permanentError{failed[0].error}
	}
	text := fmt.Sprintf("the import of %s failed:\n  %s", strings.Join(names, ", "), strings.Join(causes, "\n  "))
	if im.opened > 0 {
		left := slices.AppendSeq(slices.Clone(im.closed), maps.Keys(namesOf(im.sources())))
		left = slices.DeleteFunc(left, func(name string) bool { return slices.Contains(names, name) })
		text += "\nthe other topics are open" + except(left) +
			"; do not start an application here before all its topics are"
	}
	return permanentError{errors.New(text)}
}

// dropOpened forgets the topics that are open.
func (im *Import) dropOpened(ctx context.Context) {
	listed, err := im.o.Admin.Topics(ctx)
	if err != nil {
		return // a later call tries again
	}
	im.closed = slices.DeleteFunc(im.closed, func(name string) bool {
		return !slices.ContainsFunc(listed, func(l client.Topic) bool { return l.Name == name && l.Import != nil })
	})
	open := map[string]string{}
	for _, l := range listed {
		if l.Import == nil {
			open[l.Name] = l.ID
		}
	}
	var unanswered []*topic
	before := len(im.topics)
	im.topics = slices.DeleteFunc(im.topics, func(t *topic) bool {
		isOpen := t.target.ID != "" && open[t.name] == t.target.ID
		if isOpen && t.unanswered {
			unanswered = append(unanswered, t)
		}
		return isOpen
	})
	im.opened += before - len(im.topics)
	im.afterOpening(ctx, unanswered)
}

// refresh reads the source's topics and settings again, and reports whether there are new topics.
func (im *Import) refresh(ctx context.Context) (added bool, _ error) {
	if !im.live {
		return false, nil
	}
	d, err := im.o.Source.describe(ctx, im.selection())
	if err != nil {
		return false, err
	}
	now, before := map[string]sourceTopic{}, len(im.topics)
	for _, s := range d.topics {
		now[s.name] = s
	}
	for _, t := range im.topics {
		if s := now[t.name]; s.identity == t.identity && s.err == nil { // bounds reports the other cases
			t.update(s)
		}
	}
	fresh := slices.DeleteFunc(d.topics, func(s sourceTopic) bool { return im.known[s.name] != "" || s.err != nil })
	if len(fresh) > 0 {
		err = im.add(ctx, fresh)
	}
	if err == nil {
		im.refreshed = time.Now()
	}
	return len(im.topics) > before, err
}

// add plans the topics that have appeared in the source.
func (im *Import) add(ctx context.Context, fresh []sourceTopic) error {
	here, err := im.readTarget(ctx)
	if err != nil {
		return err
	}
	before := len(im.topics)
	for _, s := range fresh {
		if err := im.planTopic(ctx, s, here); err != nil {
			return err
		}
		same := func(name string) bool { return name == s.name }
		im.gone, im.closed = slices.DeleteFunc(im.gone, same), slices.DeleteFunc(im.closed, same)
		switch plan := im.Plan.Topics[len(im.Plan.Topics)-1]; plan.Action {
		case Skip:
			im.o.Warn("%s is not imported, and the other topics continue: %s", s.name, plan.Error)
		case Create, Resume:
			im.o.Warn("%s is new in the source, and is imported too, with the settings %s",
				s.name, settings(plan.Configs).String())
		}
	}
	all, _, _ := im.o.Source.bounds(ctx, fresh) // the copy reports errors
	for _, note := range im.expiryNotes(ctx, im.topics[before:], all) {
		im.o.Warn("note: %s", note)
	}
	return nil
}
