package backup

import "testing"

func TestSourceNeedsTheNewestRecordsOfTheRound(t *testing.T) {
	needed := map[string]bool{
		"cluster/snapshot/1": false, "wal/data/a": true, "wal/data/b": true,
		"topics/t/0/1/0.meta": false, "topics/t/0/1/5.meta": true, "topics/t/1/1/0.meta": true,
	}
	var round list
	for key := range needed {
		round = merge(round, list{{Key: key}})
	}
	for key, want := range needed {
		others := round.without(func(e *entry) bool { return e.Key == key })
		for how, a := range map[string]*attempt{
			"deleted": {objects: others}, "kept": {objects: round, lost: []string{key}},
			"spare": {objects: merge(others, list{{Key: key, Spare: true}})},
		} {
			if got := !a.hasNewestRecordsOf(round); got != want {
				t.Errorf("%s is %s: refused is %t", key, how, got)
			}
		}
	}
}
