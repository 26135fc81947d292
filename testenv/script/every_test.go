package script

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// begins has the steps that bring a job to each point, on a topic t with records 0..2 in the bucket
// and 3..5 on disk only.
func begins() map[string]string {
	return map[string]string{
		"copy.planned": "roll t", "copy.started": "roll t", "copy.uploaded": "roll t", "copy.finished": "roll t",
		"start.raise": "trim t 3", "remove.mark": "trim t 3", "remove.drop": "trim t 3", "remove.row": "trim t 3",
		"forget.check": "set t remote.storage.enable=false remote.log.delete.on.disable=true",
		"disk.read":    "fetch t 3 wait 5", "flush.synced": "append t 2",
		"remote.read": "fetch t 0 wait 5", "remote.read.done": "fetch t 0 wait 5", // once it has left the disk
		"poll.read": "poll c t auto", "commit.assign": "poll c t auto",
		"ckpt.sampled": "pass 5s",
		"change.put":   "purge t", "purge.lowered": "purge t", "purge.wiped": "purge t",
	}
}

// events are what can happen while a job is held. Those that stop the node release the job.
func events() map[string]string {
	return map[string]string{
		"purge": "purge t", "two purges": "purge t\npurge t", "delete": "delete t", "delete and create": "delete t\ntopic t", "trim": "trim t 6", "trim and purge": "trim t 4\npurge t",
		"roll": "append t 1\nroll t", "retention": "set t retention.bytes=1\nretain t", "no bucket": "set t remote.storage.enable=false remote.log.delete.on.disable=true",
		"crash": "crash\nstart", "power cut": "power cut\nstart", "crash and purge": "crash\nstart\npurge t",
	}
}

// TestEverythingAtEveryPoint has everything that can happen to a partition happen while
// a worker is at each of the points. What the steps lead to is not written down: that
// no record is stale, lost or given twice, and that nothing is left, holds for all.
// Every third pair is played, so that each point and each event has its turn; all are
// with STRANDLINE_SOAK.
func TestEverythingAtEveryPoint(t *testing.T) {
	for i, point := range slices.Sorted(maps.Keys(begins())) {
		begin := begins()[point]
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			for k, name := range slices.Sorted(maps.Keys(events())) {
				if (i+k)%3 != 0 && os.Getenv("STRANDLINE_SOAK") == "" {
					continue
				}
				event := events()[name]
				t.Run(name, func(t *testing.T) {
					text := "== x\ntopic t file.delete.delay.ms=0\nappend t 3\nroll t\ncopy t\nappend t 3\n"
					if strings.HasPrefix(point, "remote.") {
						text += "set t local.retention.bytes=0\nretain t\n"
					}
					text += fmt.Sprintf("hold %s\n%s\n%s\n", point, begin, event)
					if !strings.Contains(event, "start") {
						text += "pass 1s\nrelease " + point + "\n"
					}
					playQuietly(t, text+"append t 2\nfetch t 0\npass 5m\n")
				})
			}
		})
	}
}

// playQuietly plays a scene any step of which may wait.
func playQuietly(t *testing.T, text string) {
	t.Helper()
	scenes, err := parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for i, s := range scenes[0].steps {
		s.name = fmt.Sprint("s", i)
	}
	var story []string
	play(t, scenes[0], func(s *step, got string) bool {
		story = append(story, fmt.Sprintf("%s -> %s", strings.Split(text, "\n")[s.line-1], got))
		return true
	})
	if t.Failed() {
		t.Log(strings.Join(story, "\n"))
	}
}
