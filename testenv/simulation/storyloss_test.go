package simulation

// The course of a loss story, and its clients. The other stories vary what users do to one partition, and upload it
// before they lose a store. These have only records, but in several partitions, and destroy stores as they are.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	secondTopic    = "u"
	mostPartitions = 3
)

// lossPartition is a partition with its ledger.
type lossPartition struct {
	*partition
	partitionLedger

	topicID     string // hexadecimal
	objectFirst bool
	purges      int
	recovered   bool // `recover` has kept the database, and made the partition await its replicas
}

// lossStory is one run. It uses the clients and the backup of its story, but not that story's ledger.
type lossStory struct {
	*story
	recovery

	logs []*lossPartition // in the order of their creation; the steps aim their faults at the first

	// The faults that last until a step needs their end. Nodes that are down have machine.release.
	healBucket func()   // nil unless the bucket fails
	unreadable bool     // it fails for reads too
	abandoned  *machine // never starts again; may be nil

	layout int     // counts the rebuilds, and the changes of topics, partitions and replicas
	saved  *copies // may be nil
	backup *round  // the last one into story.target; may be nil
}

// tell ends with a recovery, after which every partition must take a record and keep it.
func (s *lossStory) tell(steps []string) {
	s.start()
	s.checkedBucket = s.bucket
	s.addTopic(storyTopic, len(s.machines), s.kind == "loss-object-first")
	s.produce()
	for _, name := range steps {
		s.note("step: %s", name)
		o := lossOperations[slices.IndexFunc(lossOperations, func(o lossOperation) bool { return o.name == name })]
		if o.only != "" && o.only != s.size() || !o.run(s) {
			s.skipped = append(s.skipped, name)
			continue
		}
		s.done = append(s.done, name)
		s.settle()
		s.check()
	}
	s.note("the end of the story")
	s.recover()
	s.produce()
	s.check()
}

func (s *lossStory) size() string {
	if s.single() {
		return "single"
	}
	return "cluster"
}

func (s *lossStory) addTopic(name string, replicas int, objectFirst bool) {
	t := admin.NewTopic{Name: name, Replication: new(int16(replicas)), Configs: settings{
		"retention.ms": "-1", "min.insync.replicas": "1", "file.delete.delay.ms": "1000",
		"diskless.enable": fmt.Sprint(objectFirst),
	}}
	granted(s.story, func(a *admin.Client) (admin.Topic, error) { return a.CreateTopic(s.ctx, t) })
	s.addLog(&topic{name: name}, 0, objectFirst)
}

func (s *lossStory) addLog(t *topic, index int32, objectFirst bool) {
	p := &partition{w: s.world, topic: t, index: index}
	s.logs = append(s.logs, &lossPartition{partition: p, topicID: s.topicID(t.name), objectFirst: objectFirst})
	s.layout++
	s.settle()
}

// configureAll changes the settings of every topic.
func (s *lossStory) configureAll(changes settings) {
	for _, p := range s.logs {
		if p.index == 0 {
			s.must(s.order(func(a *admin.Client) error { return a.AlterConfigs(s.ctx, p.topic.name, changesTo(changes)) }))
		}
	}
}

// up returns the machines whose nodes run.
func (s *lossStory) up() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.release != nil })
}

// down returns the other machines, unless they are abandoned.
func (s *lossStory) down() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool {
		return m.release == nil || m == s.abandoned
	})
}

// inSync returns the running nodes that are in sync, the leader last.
func (s *lossStory) inSync(p *lossPartition) []*machine {
	if s.single() {
		return s.up()
	}
	row := p.row()
	if row.Placement.Leaderless() {
		return nil
	}
	found := slices.DeleteFunc(s.up(), func(m *machine) bool { return !m.inSync(row) })
	if i := slices.Index(found, s.leaderOf(p.partition)); i >= 0 {
		found = append(slices.Delete(slices.Clone(found), i, i+1), found[i])
	}
	return found
}

// replicas returns those of the machines that have a replica of p.
func (s *lossStory) replicas(p *lossPartition, machines []*machine) []*machine {
	if s.single() {
		return machines
	}
	row := p.row()
	return slices.DeleteFunc(machines, func(m *machine) bool { return !slices.Contains(row.Replicas, m.nodeID()) })
}

// served returns the partitions that must take writes despite the faults.
func (s *lossStory) served() []*lossPartition {
	return slices.DeleteFunc(slices.Clone(s.logs), func(p *lossPartition) bool {
		return len(s.inSync(p)) == 0 || p.objectFirst && s.unreadable
	})
}

// settle waits until the cluster has noticed which nodes run, so that the result of the next step does not depend on
// a race.
func (s *lossStory) settle() { s.settleWith(true) }

// settleWith is settle, except that the running followers may stay outside the ISR unless joined is set.
func (s *lossStory) settleWith(joined bool) {
	if s.single() || len(s.up()) == 0 {
		return
	}
	s.retry("settled partitions", func() error {
		cluster, err := s.api().Cluster(s.ctx)
		if err != nil {
			return err
		}
		for _, n := range cluster.Nodes {
			if s.machines[n.ID-1].release != nil && n.Status != "offline" {
				return fmt.Errorf("node %d is %s", n.ID, n.Status)
			}
		}
		for _, p := range s.logs {
			row, inSync := p.row(), s.inSync(p)
			// An object-first partition also waits in phase 1, and after a recovery (docs/reference/recovery.md).
			awaited := row.Seal.Switching() || row.Placement.Rebuilt && s.abandoned != nil
			if len(inSync) == 0 && (!p.objectFirst || awaited) || p.objectFirst && s.unreadable {
				continue
			}
			complete := len(inSync) == len(row.InSync) && (!joined || len(inSync) == len(s.replicas(p, s.up())))
			if !complete || !slices.Contains(inSync, s.leaderOf(p.partition)) {
				return fmt.Errorf("%s has the row %+v", p, row)
			}
		}
		return nil
	})
}

// check reads every partition that is served.
func (s *lossStory) check() {
	if !s.unreadable { // some records may be only in the bucket
		for _, p := range s.served() {
			s.read(p)
		}
	}
}

// read has the ledger judge a partition, and returns its log start and log end offsets.
func (s *lossStory) read(p *lossPartition) (start, end int64) {
	var got sighting
	s.retry("reading "+p.String(), func() (err error) {
		// A new leader's fetches can show an old high watermark, but this request fails until that has caught up.
		if _, err := s.kafka.listOffset(p.partition, latest); err != nil {
			return err
		}
		got, end, err = s.kafka.readPartition(p.partition)
		if err == nil && got.unstable {
			err = fmt.Errorf("the records from offset %d on are not stable", end)
		}
		return err
	})
	values := map[int64]string{}
	for offset, text := range got.records {
		values[offset], _, _ = strings.Cut(strings.TrimPrefix(text, "="), "@")
	}
	if err := p.judge(values); err != nil {
		s.obey(fmt.Errorf("%s: %w", p, err))
	}
	return got.start, end
}

// produce writes a record to every partition that is served.
func (s *lossStory) produce() {
	pr := &producer{client: s.kafka}
	s.retry("InitProducerId", pr.initialize)
	for _, p := range s.served() {
		s.write(p, batch.Builder{ProducerID: pr.id}, nil)
	}
}

// transact does so in one transaction. It returns once the in-sync replicas have the markers, so that a later loss
// takes a record together with its marker.
func (s *lossStory) transact(commit bool) {
	name := fmt.Sprint("transaction-", s.serial)
	producer := coordinated(s.story, name, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &name, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1,
	}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	id, epoch := producer.ProducerID, producer.ProducerEpoch
	for _, p := range s.served() {
		e := s.write(p, batch.Builder{ProducerID: id, ProducerEpoch: epoch, Transactional: true}, &name)
		e.end, e.aborted = e.end+1, !commit
	}
	coordinated(s.story, name, &kmsg.EndTxnRequest{
		Version: 5, TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Commit: commit,
	}, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	s.check()
}

func (s *lossStory) write(p *lossPartition, builder batch.Builder, transaction *string) *entry {
	s.serial++
	e := &entry{serial: s.serial}
	if !s.single() {
		e.epoch = int(p.row().Epoch)
	}
	record := batch.Record{Timestamp: time.Now().UnixMilli(), Value: []byte(e.value())}
	part := kmsg.ProduceRequestTopicPartition{Partition: p.index}
	part.Records = checked(builder.Build([]batch.Record{record}))(s.world)
	req := &kmsg.ProduceRequest{Version: 12, TransactionID: transaction, Acks: acksAll, TimeoutMillis: 2000}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.ProduceRequestTopicPartition{part}}}
	s.retry("a write to "+p.String(), func() error {
		return s.kafka.atLeader(p.partition, func(node int32) error {
			resp, err := send[*kmsg.ProduceResponse](s.kafka, node, requestTimeout, req)
			if err != nil {
				return err
			}
			result := resp.Topics[0].Partitions[0]
			e.offset, e.end = result.BaseOffset, result.BaseOffset+1
			return s.kafka.judge("produce", result.ErrorCode, kerr.ConcurrentTransactions)
		})
	})
	s.note("%s has %s at offset %d", p, e.value(), e.offset)
	s.obey(p.acknowledge(e))
	return e
}
