package simulation

// Random variations of restoredtogether_test.go. A machine and a copy that was restored from its snapshot both go on,
// and the operator then recovers one of them with any bucket and any backup (N14).

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	defaultRestoredMachines = 20
	recordsRunWithin        = 10*time.Second + lease
)

func TestRestoredMachines(t *testing.T) {
	first, count := selectSeeds(t, defaultRestoredMachines)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			draw := newDice(seed, 0)
			pick(draw, []*deployment{singleNode, cluster}).play(t, func(w *world) {
				(&restoreStory{fork: &fork{world: w}, draw: draw, promotion: newDice(seed, 1)}).play()
			})
		})
	}
}

type restoreStory struct {
	*fork
	draw      *dice
	promotion *dice    // decides how a promoted history begins and writes
	onDisk    []string // the keys on the disks that the operator keeps

	// emptyLogLeads means that an election has seen only empty disks, and one of them has stayed in sync.
	emptyLogLeads bool
}

// machineHistory is what one of the two machines has acknowledged, and what is left of it.
type machineHistory struct {
	name    string              // begins the keys that it has written itself
	keys    map[string][]string // by topic and offset
	backups []*memory.Bucket
	left    stores
	lag     time.Duration // of its records' timestamps
	// mayPassForOlder means that its disks can join the other history: that began with a recovery, or they have not
	// had the time to record that they went on after the snapshot.
	mayPassForOlder bool
}

func (h *machineHistory) branch(name string) *machineHistory {
	next := &machineHistory{name: name, keys: map[string][]string{}, backups: slices.Clone(h.backups)}
	for topic, keys := range h.keys {
		next.keys[topic] = slices.Clone(keys)
	}
	return next
}

func (h *machineHistory) has(topic string, records map[tiers.Offset]string) bool {
	for offset, key := range records {
		if keys := h.keys[topic]; int(offset) >= len(keys) || keys[offset] != key {
			return false
		}
	}
	return true
}

func (s *restoreStory) play() {
	s.start()
	s.classic = s.createOn("classic", nil, s.machines...)
	s.wal = s.createOn("wal", settings{"diskless.enable": "true"}, s.machines...)
	common := &machineHistory{name: "common", keys: map[string][]string{}}
	s.live(common)
	common.backups = append(common.backups, s.round())
	if s.draw.oneIn(3) { // the snapshot is of a machine that is down
		s.stopNodes(s.machines...)
		common.left = s.stores().clone()
		s.startNodes(s.machines...)
	} else {
		common.left = s.stores().clone()
	}
	original, saved := common.branch("original"), time.Now()
	s.live(original)
	promoted := s.draw.oneIn(3)
	original.mayPassForOlder = promoted || time.Since(saved) < recordsRunWithin
	s.end(original)
	restored := s.restore(common, promoted)
	s.live(restored)
	s.end(restored)

	own, other := original, restored
	if s.draw.oneIn(2) {
		own, other = other, own
	}
	if !s.single() && s.draw.oneIn(3) {
		s.joinOtherCluster(own, other)
		return
	}
	s.returnTo(own.left.clone())
	s.sleep(2 * lease)
	s.checkRounds(own, other)
	s.recoverFromAny(own, other)
}

// restore starts the nodes from the snapshot, or with empty disks from a backup.
func (s *restoreStory) restore(common *machineHistory, promoted bool) *machineHistory {
	restored := common.branch("restored")
	s.returnTo(common.left)
	s.sleep(lease)
	if !promoted {
		s.startNodes(s.machines...)
		return restored
	}
	s.note("promoting the last common backup")
	s.discardNodes()
	s.bucket = memory.New()
	s.older = common.backups[len(common.backups)-1].Clone()
	if !s.single() && s.promotion.oneIn(2) {
		s.promoteOlder(false)
	} else {
		s.recoverAndStart(s.older)
	}
	restored.lag = pick(s.promotion, []time.Duration{0, time.Hour})
	s.retry("the end of the suspension", s.resumeDeletion)
	for topic, keys := range restored.keys {
		restored.keys[topic] = keys[:s.leading(topic).View().LogEnd]
	}
	restored.backups = nil // they can have records whose offsets it assigns again
	return restored
}

// returnTo kills the nodes and restores all stores. PostgreSQL must start again on its copy.
func (s *restoreStory) returnTo(saved stores) {
	s.rollBackAllBut(nil, saved)
	s.restoreDatabase(saved.database)
}

// discardNodes leaves nodes that are down with empty data directories and an empty database.
func (w *world) discardNodes() {
	w.wipeNodes(w.machines...)
	w.database.Store(model.New(model.Options{}))
	w.own.setLost(true)
}

// live takes some random steps, and leaves the nodes running.
func (s *restoreStory) live(h *machineHistory) {
	s.note("the %s history goes on", h.name)
	for range 1 + s.draw.below(7) {
		p := pick(s.draw, []*partition{s.classic, s.wal})
		switch s.draw.below(12) {
		case 0, 1, 2:
			s.write(h, p)
		case 3, 4:
			s.write(h, p)
			s.uploadAll(p, tiers.Offset(len(h.keys[p.topic.name])))
			if s.draw.oneIn(2) {
				s.evictUploaded(p.topic.name)
			}
		case 5:
			s.must(s.machines[0].configure(p, settings{"retention.ms": fmt.Sprint(1e9 + s.draw.below(1e6))}))
		case 6:
			s.must(s.machines[0].broker().Snapshot(s.ctx))
		case 7:
			pick(s.draw, []func(...*machine){s.stopNodes, s.crashNodes})(s.machines...)
			s.sleep(pick(s.draw, []time.Duration{0, lease, 2 * time.Minute}))
			s.startNodes(s.machines...)
		case 8:
			s.sleep(pick(s.draw, []time.Duration{lease, 15 * time.Second, 2 * time.Minute}))
		case 9:
			m := pick(s.draw, s.machines)
			if !s.single() {
				s.retry("the election", func() error { return s.storeElection(p, m, false) })
			}
		case 10:
			s.switchOnce()
		case 11:
			h.backups = append(h.backups, s.round())
		}
	}
}

func (s *restoreStory) write(h *machineHistory, p *partition) {
	topic, client := p.topic.name, s.franz()
	defer client.Close()
	key := fmt.Sprintf("%s-%s-%02d", h.name, topic, len(h.keys[topic]))
	record := &kgo.Record{Topic: topic, Key: []byte(key), Timestamp: time.Now().Add(-h.lag)}
	s.must(client.ProduceSync(s.ctx, record).FirstErr())
	s.note("%s is at offset %d", key, record.Offset)
	s.equal(record.Offset, len(h.keys[topic]))
	h.keys[topic] = append(h.keys[topic], key)
	s.awaitCopies(key, s.machines...)
}

func (s *restoreStory) switchOnce() {
	if s.classic.row().Seal.Phase == seal.Phase2 {
		return
	}
	s.note("switching the classic topic")
	s.retry("the switch", func() error { // it needs all replicas in sync
		return s.machines[0].broker().Switch(s.ctx, "classic", broker.SwitchOptions{})
	})
	s.awaitEqual("the phase", func() any { return s.classic.row().Seal.Phase }, seal.Phase2)
}

// end saves the stores of a history, as a crash or a stop leaves them.
func (s *restoreStory) end(h *machineHistory) {
	if s.draw.oneIn(3) {
		s.stopNodes(s.machines...)
		defer s.startNodes(s.machines...)
	}
	h.left = s.stores().clone()
	h.backups = append(h.backups, s.round())
}
