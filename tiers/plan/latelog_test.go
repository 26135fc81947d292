package plan

import "testing"

func TestLateLogVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		log  LateLog
		want LateVerdict
	}{
		"the bucket has failed": {LateLog{Unread: true}, AwaitBucket},
		"the bucket proves it":  {LateLog{Bucket: SameRecords, Certain: true, Unanswered: true}, KeepLog},
		"the bucket refutes it": {LateLog{Bucket: OtherRecords, Unanswered: true, Forced: true}, SetLogAside},
		"a disk proves it":      {LateLog{Lost: true, Disks: SameRecords, Certain: true}, KeepLog},
		"a disk refutes it":     {LateLog{Lost: true, Disks: OtherRecords, Forced: true}, SetLogAside},
		"it is compacted away":  {LateLog{Unanswered: true}, KeepLog},
		"it has no such record": {LateLog{Empty: true, Certain: true, Unanswered: true}, KeepLog},
		"it is evicted":         {LateLog{Empty: true, Evicted: true, Certain: true}, SetLogAside},
		"evicted, and ahead":    {LateLog{Empty: true, Evicted: true, Certain: true, Ahead: true}, KeepLog},
		"ahead, but refuted":    {LateLog{Bucket: OtherRecords, Empty: true, Ahead: true, Forced: true}, SetLogAside},
		"evicted, in doubt":     {LateLog{Empty: true, Evicted: true, Replaceable: true}, SetLogAside},
		"its producers survive": {LateLog{Empty: true, Evicted: true}, KeepLog},
		"it lacks an anchor":    {LateLog{Empty: true, Evicted: true, Unanchored: true}, AwaitBucket},
		"that loss is accepted": {LateLog{Empty: true, Evicted: true, Unanchored: true, Forced: true}, KeepLog},
		"the WAL is restored":   {LateLog{Restored: true, Lost: true, Certain: true, Unanswered: true}, KeepLog},
		"its end differs":       {LateLog{Restored: true, Bucket: OtherRecords}, SetLogAside},
		"its end is unreadable": {LateLog{Unreadable: true, Offline: true}, SetLogAside},
		"a damaged last copy":   {LateLog{Unreadable: true, Lost: true}, KeepLog},
		"unreadable, and ahead": {LateLog{Unreadable: true, Ahead: true}, AwaitRecover},

		"the index, before the disks": {LateLog{Lost: true, Bucket: SimilarRecords, Unanswered: true}, ConfirmLog},
		"the index, against a disk":   {LateLog{Lost: true, Bucket: SimilarRecords, Disks: OtherRecords}, SetLogAside},
		"the index alone":             {LateLog{Lost: true, Bucket: SimilarRecords, Certain: true, Offline: true}, KeepLog},

		"a last copy":             {LateLog{Lost: true}, KeepLog},
		"a replica is silent":     {LateLog{Lost: true, Unanswered: true, Forced: true}, AwaitAnswers},
		"a replica is offline":    {LateLog{Lost: true, Offline: true, Leads: true}, AwaitOffline},
		"the operator goes ahead": {LateLog{Lost: true, Offline: true, Forced: true}, KeepLog},

		"certain, without proof":   {LateLog{Certain: true, Offline: true, Leads: true, Forced: true}, SetLogAside},
		"certain, and ahead":       {LateLog{Certain: true, Ahead: true, Leads: true}, AwaitRecover},
		"a follower in a recovery": {LateLog{Certain: true, Ahead: true, Forced: true}, AwaitRecover},
		"the leader of a recovery": {LateLog{Certain: true, Ahead: true, Leads: true, Forced: true}, KeepLog},
		"its follower is silent": {
			LateLog{Certain: true, Ahead: true, Leads: true, Forced: true, Unanswered: true}, AwaitAnswers,
		},
	} {
		if got := c.log.Verdict(); got != c.want {
			t.Errorf("%s: got verdict %d, want %d", name, got, c.want)
		}
	}
}
