package plan

import "testing"

func TestLateFollowerVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		log  LateFollower
		want LateVerdict
	}{
		"it is not compared yet":      {LateFollower{Unread: true, CanRestart: true}, AwaitAnswers},
		"the leader proves it":        {LateFollower{Leader: SameRecords}, KeepLog},
		"the leader refutes it":       {LateFollower{Leader: OtherRecords, Unmatched: true}, SetLogAside},
		"nothing proves it":           {LateFollower{}, SetLogAside},
		"it can fill the gap":         {LateFollower{Unmatched: true}, FollowEpochs},
		"it is longer":                {LateFollower{Longer: true, Unread: true}, SetLogAside},
		"it has a later epoch":        {LateFollower{Later: true, Unmatched: true}, SetLogAside},
		"it has dropped records":      {LateFollower{Dropped: true, CanRestart: true, Unread: true}, SetLogAside},
		"and could not copy them all": {LateFollower{Dropped: true, Leader: SameRecords}, KeepLog},
	} {
		if got := c.log.Verdict(); got != c.want {
			t.Errorf("%s: got verdict %d, want %d", name, got, c.want)
		}
	}
}
