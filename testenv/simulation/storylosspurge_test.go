package simulation

// Purges in loss stories.

import (
	"fmt"
	"slices"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// purge begins a new history of the first partition. The ledger forgets the old one, so its records must never return.
func (s *lossStory) purge() {
	s.recover()
	s.await("the end of the switch", func() bool { return !s.isSwitching() })
	p := s.logs[0]
	request := admin.Purge{Confirm: true, AcceptLoss: true}
	request.Partitions = []admin.History{{Partition: p.index, HistoryGen: int32(p.history())}}
	granted(s.story, func(a *admin.Client) (admin.Purged, error) { return a.Purge(s.ctx, p.topic.name, request) })
	p.partitionLedger, p.purges = partitionLedger{}, p.purges+1
	metadata := fmt.Sprintf("%s-%d/h%d", p.topicID, p.index, p.history())
	s.await("the purge of the replicas", func() bool {
		return !slices.ContainsFunc(s.replicas(p, s.up()), func(m *machine) bool { return m.glob(metadata) == nil })
	})
	s.settle()
	s.produce()
}

// history returns the generation of the partition's history.
func (p *lossPartition) history() int { return p.purges + 1 }

func (s *lossStory) purgeAfterRound() {
	s.recover()
	s.takeRound()
	s.purge()
}

// forgetCopiesBeforePurge precedes the steps that return to the metadata of a copy, and use no disk to correct it.
func (s *lossStory) forgetCopiesBeforePurge() {
	if s.backup != nil && s.backup.purges != s.logs[0].purges {
		s.backup = nil
	}
	if s.saved != nil && s.saved.purges != s.logs[0].purges {
		s.saved = nil
	}
}

// loseAllButDisks runs `recover --backup`. Only the disks then show a purge that has followed the round.
func (s *lossStory) loseAllButDisks() {
	if s.backup != nil && s.backup.layout != s.layout {
		s.backup = nil
	}
	s.provideRound()
	s.destroy((*lossStory).dropDatabase, (*lossStory).useBackup)
	backup := s.bucket
	s.bucket = memory.New()
	s.runRecover(backup)
	s.recover()
}
