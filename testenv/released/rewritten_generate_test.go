package released

import "strings"

// writeRewritten stores what the comment of erasedTrashTopics describes.
func (n node) writeRewritten() {
	const (
		century = "3153600000000"
		create  = "topic create --set retention.ms=-1 --set strandline.undo.ms=" + century + " "
	)
	for _, topic := range erasedTrashTopics {
		n.run(create + topic + " --set file.delete.delay.ms=0")
		n.fill(topic, 0, 5)
		n.upload(topic)
		n.fill(topic, 5, 10)
		n.upload(topic)
	}
	n.run("topic trim erased-trash-trim/0 --to 7 --yes")
	n.run("topic delete erased-trash-delete --yes")
	n.await("topic restore erased-trash-delete --dry-run") // waits for the upload
	for _, topic := range erasedTrashTopics {
		n.run("topic erase " + topic + " --key-prefix key-3 --yes --wait")
	}

	n.run(create + "keyed-merged --set cleanup.policy=compact --set local.retention.bytes=0" +
		" --set min.cleanable.dirty.ratio=1") // no background pass may merge the segments first
	n.fill("keyed-merged", 0, 10)
	n.upload("keyed-merged")
	n.await("topic compact keyed-merged")
	for base := int64(10); base < 20; base += batchRecords {
		n.fill("keyed-merged", base, base+batchRecords)
		n.upload("keyed-merged")
	}
	if out := n.run("topic merge keyed-merged"); !strings.Contains(out, "3 segments") {
		n.t.Fatalf("the merge has not replaced three segments: %s", out)
	}
	n.run("topic config keyed-merged --yes --set min.compaction.lag.ms=" + century)
}
