package simulation

// The switch to object-first storage in loss stories.

import (
	"slices"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
)

// switching returns an operation that takes the first topic to phase 1, with a classic record that is not uploaded, and
// then runs some steps. Uploads fail until one of them ends that.
func switching(then ...func(*lossStory)) func(*lossStory) bool {
	return func(s *lossStory) bool {
		if s.hasObjectFirst() {
			return false
		}
		s.recover()
		s.failUploads()
		s.produce()
		granted(s.story, func(a *admin.Client) (admin.SwitchStatus, error) {
			return a.Switch(s.ctx, storyTopic, admin.Switch{Action: admin.SwitchStart})
		})
		s.awaitPhase(seal.Phase1)
		s.noteSwitches()
		s.produce()
		for _, step := range then {
			step(s)
		}
		return true
	}
}

func (s *lossStory) finishSwitch() {
	s.endBucketFault()
	s.awaitPhase(seal.Phase2)
	s.produce()
}

// forceSwitch is `topic switch --force-phase2 --accept-loss` on any running replica.
func (s *lossStory) forceSwitch(p *lossPartition, index string) error {
	if int(p.index) != p.number(index) {
		return nil
	}
	force := admin.Switch{Action: admin.SwitchForcePhase2, Partition: &p.index, AcceptLoss: true}
	_, err := s.replicas(p, s.up())[0].admin().Switch(s.ctx, p.topic.name, force)
	return err
}

func (s *lossStory) awaitPhase(phase seal.Phase) {
	s.await("the switch", func() bool {
		return !slices.ContainsFunc(s.logs, func(p *lossPartition) bool {
			return p.topic.name == storyTopic && p.row().Seal.Phase < phase
		})
	})
}

func (s *lossStory) isSwitching() bool {
	return slices.ContainsFunc(s.logs, func(p *lossPartition) bool { return p.row().Seal.Switching() })
}

// noteSwitches must follow every recovery too, which can return to a state from before the switch.
func (s *lossStory) noteSwitches() {
	for _, p := range s.logs {
		p.objectFirst = p.row().Seal.Sealed()
	}
}
