package simulation

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
)

// expectRetriable fails unless a node answered with an error that clients retry.
func (w *world) expectRetriable(what string, err error) {
	if !kerr.IsRetriable(err) {
		w.fail("%s: got %v, want a retriable error", what, err)
	}
}

// joinGroup makes c the only member of a group, and returns its heartbeat and its offset commit.
func (w *world) joinGroup(c *client, topic string) (heartbeat, commit func() error) {
	const name = "outage"
	var node int32
	var joined *kmsg.JoinGroupResponse
	w.eventually("joining a group", func() (err error) {
		node = c.anyNode()
		joined, err = send[*kmsg.JoinGroupResponse](c, node, 4*lease, &kmsg.JoinGroupRequest{
			Version: 3, Group: name, SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 6000, ProtocolType: "test",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}},
		})
		if err != nil || joined.ErrorCode != 0 {
			return fmt.Errorf("%+v, %w", joined, err)
		}
		_, err = send[*kmsg.SyncGroupResponse](c, node, lease,
			&kmsg.SyncGroupRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID})
		return err
	})
	heartbeat = func() error {
		resp, err := send[*kmsg.HeartbeatResponse](c, node, lease,
			&kmsg.HeartbeatRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	commit = func() error {
		resp, err := send[*kmsg.OffsetCommitResponse](c, node, requestTimeout, &kmsg.OffsetCommitRequest{
			Version: 5, Group: name, Generation: joined.Generation, MemberID: joined.MemberID,
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}},
			}},
		})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	return heartbeat, commit
}

func TestDatabaseOutageIsNotAClusterOutage(t *testing.T) {
	topics := []*topic{quorumTopic("classic", ""), {name: "lone", replicas: 1}, objectFirstTopic("object-first", 3)}
	scenario(t, topics, func(w *world) {
		w.startProducers()
		c := w.newClient()
		defer c.close()
		heartbeat, commit := w.joinGroup(c, "classic")
		end := outage(databaseHost)(w, nil)
		for began := time.Now(); time.Since(began) < 30*time.Second && w.sleep(time.Second); {
			if err := commit(); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
				w.fail("commit: %w", err)
			}
			if err := heartbeat(); err != nil {
				w.fail("heartbeat: %w", err)
			}
			for _, p := range w.partitions {
				if next, err := c.fetch(p, 0, 1, time.Second); err != nil || next == 0 {
					w.fail("fetch from %s: %d, %w", p, next, err)
				}
			}
		}
		w.repeat(time.Second, w.newProducer(w.partitions[0], "new").step)
		w.awaitService("writes without the database", w.partitions[:1])
		w.expectRetriable("acks=1", w.produceTo(w.leaderOf(w.partitions[0]), "classic", 1))
		for _, p := range w.partitions[1:] {
			w.expectRetriable("produce to "+p.String(), w.produceTo(w.leaderOf(p), p.topic.name, -1))
		}
		w.awaitProblem(w.machines[0], "no node has the control database")
		end()
		w.eventually("a commit of the same member", commit)
		w.recover(episode{})
	})
}

func TestNodesStopServingUnlessAllLackTheDatabase(t *testing.T) {
	scenario(t, []*topic{quorumTopic("t", "")}, func(w *world) {
		w.startProducers()
		leader := w.leaderOf(w.partitions[0])
		for _, fault := range []injector{cut(database), func(w *world, m *machine) func() {
			return all(outage(databaseHost)(w, m), cut(nextNode)(w, m))
		}} {
			end := fault(w, leader)
			w.sleep(2 * lease)
			_, err := w.latestOn(leader)
			w.expectRetriable("a read", err)
			end()
			w.recover(episode{})
			leader = w.leaderOf(w.partitions[0])
		}
	})
}

// Two nodes lose the database, and confirm that to each other. The third starts, and is elected.
func TestUncleanElectionDuringAnOutageLosesNoLaterWrite(t *testing.T) {
	kind := quorumTopic("t", "")
	kind.settings["unclean.leader.election.enable"] = "true"
	scenario(t, []*topic{kind}, func(w *world) {
		p := w.partitions[0]
		w.partitions = nil // the checker does not know these records
		third := w.machines[2]
		start := restart(w, third)
		w.awaitRow("a smaller ISR", p, func(row control.Partition) bool { return !slices.Contains(row.InSync, 3) })
		w.sleep(time.Second)
		leader := w.leaderOf(p)
		defer all(cut(database)(w, w.machines[0]), cut(database)(w, w.machines[1]))()
		defer cut(nextNode, previousNode)(w, third)()
		start()
		w.awaitRow("an unclean election", p, func(row control.Partition) bool { return row.Leader == 3 })
		w.awaitLatest(leader, 0)
		w.expectRetriable("a write to the old leader", w.produceTo(leader, "t", -1))
		beyond := ask[*kmsg.FetchResponse](leader, fetchRequest(p, 1)).Topics[0].Partitions[0]
		w.expectRetriable("a fetch beyond the old leader's log", kerr.ErrorForCode(beyond.ErrorCode))
	})
}

func TestWritesOfAnOutageSurviveARebuild(t *testing.T) {
	scenario(t, []*topic{quorumTopic("t", "")}, func(w *world) {
		w.startProducers()
		restore := loseDatabase(true)(w, nil)
		w.sleep(2 * lease)
		w.awaitService("writes without the database", w.partitions)
		restore()
		w.recover(episode{})
	})
}

func TestNodeStopsAndStartsWithoutTheDatabase(t *testing.T) {
	scenario(t, []*topic{quorumTopic("t", ""), objectFirstTopic("object-first", 3)}, func(w *world) {
		w.startProducers()
		m, end := w.machines[0], outage(databaseHost)(w, nil)
		w.sleep(2 * lease)
		began := time.Now()
		restart(w, m)()
		if took := time.Since(began); took > 2*lease || w.log.tail(1, "[INFO]  node-1: stopped") == "" {
			w.fail("stopping took %s: %s", took, w.log.tail(1, "node-1: stopped"))
		}
		w.eventually("the report of a waiting node", func() error {
			h, err := m.admin().Ready(w.ctx)
			if len(h.Reasons) != 1 || w.log.tail(1, "waiting for the control database") == "" {
				return fmt.Errorf("%+v, %w", h, err)
			}
			return nil
		})
		end()
		w.recover(episode{})
		if exit := w.log.tail(1, "did not start"); exit != "" {
			w.fail("%s", exit)
		}
	})
}
