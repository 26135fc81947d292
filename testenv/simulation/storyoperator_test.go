package simulation

// The operations of stories that administer a topic or a cluster, and must remove no record.

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/tiers"
)

func (s *story) createTopic() {
	s.live = newHistory(strings.Contains(s.kind, "compacted"))
	s.createNamed(storyTopic, map[bool]string{false: "delete", true: "compact,delete"}[s.live.compacted])
}

// createImplicitly lets a client's Metadata request create the topic. The operator then gives it the usual settings.
func (s *story) createImplicitly() {
	req := &kmsg.MetadataRequest{
		Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new(storyTopic)}},
	}
	s.retry("the creation of the topic", func() error {
		resp, err := send[*kmsg.MetadataResponse](s.kafka, s.kafka.anyNode(), requestTimeout, req)
		if err != nil {
			return err
		}
		return s.kafka.judge("metadata", resp.Topics[0].ErrorCode)
	})
	s.live = newHistory(false)
	s.configure(storySettings("delete"))
}

func storySettings(cleanup string) settings {
	return settings{
		"cleanup.policy": cleanup, "retention.ms": "-1", "local.retention.ms": "1000", "min.insync.replicas": "1",
		"file.delete.delay.ms": "5000", "strandline.undo.ms": "86400000",
	}
}

// createNamed leaves one node of a cluster without a replica, so that replicas can move.
func (s *story) createNamed(name, cleanup string) {
	t := admin.NewTopic{Name: name, Replication: new(int16(min(2, len(s.machines)))), Configs: storySettings(cleanup)}
	t.Configs["diskless.enable"] = fmt.Sprint(strings.Contains(s.kind, "object-first"))
	granted(s, func(a *admin.Client) (admin.Topic, error) { return a.CreateTopic(s.ctx, t) })
}

func (s *story) configure(changes settings) {
	s.must(s.order(func(a *admin.Client) error { return a.AlterConfigs(s.ctx, storyTopic, changesTo(changes)) }))
}

func (s *story) setHold(held bool) {
	if s.held != held {
		s.configure(settings{"strandline.legal.hold": fmt.Sprint(held)})
		s.held = held
	}
}

// uploadStable waits for the upload unless an open transaction may hold it up.
func (s *story) uploadStable(name string) {
	p := &partition{w: s.world, topic: &topic{name: name}}
	epoch := func() tiers.LeaderEpoch {
		if s.single() {
			return 0
		}
		return p.row().Epoch
	}
	// A leader that takes over in between has its own active segment.
	for rolledIn := tiers.NoEpoch; rolledIn != epoch(); {
		rolledIn = epoch()
		s.must(s.order(func(a *admin.Client) error { return a.Roll(s.ctx, name, 0) }))
		s.must(s.order(func(a *admin.Client) error { return a.Copy(s.ctx, name, 0, s.open == nil) }))
	}
}

// accepted reports whether a request was accepted. A refusal fails the story unless it gives a reason that holds.
func (s *story) accepted(refusal error, reasons map[string]bool) bool {
	if refusal == nil {
		return true
	}
	for reason, holds := range reasons {
		if holds && strings.Contains(refusal.Error(), reason) {
			return false
		}
	}
	s.obey(breachf("refusal without a cause", "%v", refusal))
	return false
}

func (s *story) merge() bool {
	s.uploadStable(storyTopic)
	_, refusal := request(s, func(a *admin.Client) (admin.Merged, error) { return a.Merge(s.ctx, storyTopic, 0) })
	return s.accepted(refusal, map[string]bool{"legal hold": s.held})
}

func (s *story) compact() bool {
	s.uploadStable(storyTopic)
	if s.open != nil { // the pass begins with an upload, which can fail until the transaction ends
		_, err := s.api().Compact(s.ctx, storyTopic, 0)
		return err == nil
	}
	_, refusal := request(s, func(a *admin.Client) (admin.CompactionPass, error) {
		return a.Compact(s.ctx, storyTopic, 0)
	})
	return s.accepted(refusal, map[string]bool{"legal hold": s.held, "does not include compact": !s.live.compacted})
}

// switchToObjectFirst is refused while a replica is still moving or catching up.
func (s *story) switchToObjectFirst() bool {
	_, refusal := request(s, func(a *admin.Client) (admin.SwitchStatus, error) {
		return a.Switch(s.ctx, storyTopic, admin.Switch{Action: admin.SwitchStart, DrainMS: 1000})
	})
	return s.accepted(refusal, map[string]bool{"are in sync: wait for them": !s.single()})
}

// awaitSwitch lets a requested switch finish, because it would refuse a purge.
func (s *story) awaitSwitch() {
	s.retry("the switch", func() error {
		status, err := s.api().SwitchStatus(s.ctx, storyTopic)
		if err != nil || status.Done || status.Waiting == nil && status.Partitions[0].Phase == "classic" {
			return err
		}
		if status.Waiting != nil {
			s.endTransaction(true)
		}
		return fmt.Errorf("%+v", status)
	})
}

// verifySegments repeats a check that a compaction has overtaken, as its error advises.
func (s *story) verifySegments() (got admin.Verified) {
	s.retry("verify", func() (err error) {
		got, err = s.api().Verify(s.ctx, storyTopic, 0, admin.Verify{Deep: true})
		if p, ok := errors.AsType[*admin.Problem](err); ok && !p.Retryable {
			s.rejected(err, "try again")
		}
		return err
	})
	return got
}

func (s *story) verify() {
	got := s.verifySegments()
	s.require(len(got.Unreadable) == 0, "verify reports %+v", got)
	bucket := granted(s, func(a *admin.Client) (admin.VerifiedBucket, error) {
		return a.VerifyBucket(s.ctx, admin.VerifyBucket{})
	})
	s.require(len(bucket.Lost) == 0, "verify reports %+v", bucket)
}

// sweep makes the existing segments appear old, because a sweep spares every object of the last day.
func (s *story) sweep() {
	before := time.Now().Unix() + 1
	s.sleep(3 * time.Second) // an upload in progress relies on its age
	s.agedBefore.Store(before)
	defer s.agedBefore.Store(0)
	got := granted(s, func(a *admin.Client) (admin.Sweep, error) { return a.Sweep(s.ctx, false, true) })
	s.require(got.Missing == 0 && len(got.Lost) == 0 && got.Error == "", "the sweep reports %+v", got)
}

func (s *story) resetGroup() {
	reset := admin.Reset{Topics: []string{storyTopic}, To: new(admin.Position(0)), Confirm: true}
	granted(s, func(a *admin.Client) (admin.ResetDone, error) { return a.Reset(s.ctx, readerGroup, reset) })
	s.live.offsets[readerGroup] = s.live.start
}

func (s *story) abortAsOperator() {
	s.must(s.order(func(a *admin.Client) error { return a.AbortTransaction(s.ctx, appGroup) }))
	s.noteEnd(false)
}

// backUp runs one round, always into the same target.
func (s *story) backUp() { s.backUpDespite(func(string) bool { return false }) }

func (s *story) backUpDespite(expected func(fault string) bool) {
	c := backup.NewCopier(distant{s.bucket, s.dice}, s.target, backup.Options{})
	defer c.Close()
	round, err := c.Round(s.ctx)
	round.Faults = slices.DeleteFunc(round.Faults, expected)
	s.require(err == nil && len(round.Lost)+len(round.Faults) == 0, "the backup reports %+v: %v", round, err)
}

// leader returns the leader of the story's topic, or the first node if there is none.
func (s *story) leader() *machine {
	m := s.machines[0]
	s.kafka.atLeaderOf(storyTopic, func(node int32) error {
		m = s.machines[node-1]
		return nil
	})
	return m
}

func (s *story) drainLeader() {
	id := s.leader().id
	granted(s, func(a *admin.Client) (admin.Cluster, error) { return a.Drain(s.ctx, id) })
	s.sleep(time.Second)
	granted(s, func(a *admin.Client) (admin.Cluster, error) { return a.Undrain(s.ctx, id) })
}

func (s *story) electPreferred() {
	s.provide(theTopic)
	granted(s, func(a *admin.Client) (admin.Elections, error) { return a.Elect(s.ctx, storyTopic, admin.Elect{}) })
}

// evacuate starts to move all replicas off a node, once the earlier moves allow that.
func (s *story) evacuate(m *machine) {
	s.retry("the evacuation of "+m.name, func() error {
		_, err := s.api().Rebalance(s.ctx, admin.Rebalance{Evacuate: &m.id})
		return err
	})
}

// replaceLeader removes a node from the cluster, and adds one with an empty disk. The leader of a deleted topic is
// emptied while it runs, because its stop would upload what the trash lacks.
func (s *story) replaceLeader() {
	m := s.leader()
	s.retry("a healthy cluster", s.checkHealth)
	if deleted := s.deletedLeader(); deleted != nil {
		m = deleted
		s.emptyNode(m)
	}
	s.stopNodes(m)
	s.retry("the removal of "+m.name, func() error {
		s.evacuate(m)
		s.sleep(time.Second)
		return s.api().RemoveNode(s.ctx, m.id)
	})
	s.checkRetirement(m)
	s.wipeNodes(m)
	s.startNodes(m)
	s.retry("a healthy cluster", s.checkHealth)
}
