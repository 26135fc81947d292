package released

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/testenv/binary"
)

// hasLevel4 reports whether the fixtures of a release use the features of format level 4.
func hasLevel4(release string) bool { return levelOf[release] >= 4 }

// checkLevel4 checks the state that does not change by itself.
func (n node) checkLevel4() {
	n.t.Helper()
	n.checkMerged(15)
	n.checkOffsets("keyed-thinned", 0, 10, []int64{6, 7, 8, 9})
	n.checkRecords("trash-trim", 7, 10)
	n.checkRecords("trash-purge", 0, 0)
	n.expect("trash list", "trash-pending")
}

// finishLevel4 undoes each removal, and merges and thins the release's segments with new ones.
func (n node) finishLevel4() {
	n.t.Helper()
	for _, topic := range trashedTopics {
		n.run("topic restore " + topic + " --as " + topic + copySuffix)
		n.upload(topic + copySuffix)
	}
	n.fill("merged", 15, 20)
	n.upload("merged")
	n.run("topic merge merged")
	n.fill("keyed-thinned", 10, 15)
	n.await("topic compact keyed-thinned --now")
}

func (n node) checkFinishedLevel4() {
	n.t.Helper()
	n.checkMerged(20)
	n.checkOffsets("keyed-thinned", 0, 15, []int64{11, 12, 13, 14})
	admin := kadm.NewClient(n.client())
	defer admin.Close()
	offsets, err := admin.FetchOffsets(n.t.Context(), "audit")
	must(n.t, err)
	for _, topic := range trashedTopics {
		n.checkRecords(topic+copySuffix, 0, 10)
		if got := offsets[topic+copySuffix][0].At; got != trashedOffset {
			n.t.Errorf("the group is at %d in the restored %s, want %d", got, topic, trashedOffset)
		}
	}
}

func (n node) checkMerged(end int64) {
	n.t.Helper()
	n.checkRecords("merged", 0, end)
	n.checkOneSegment("merged", end)
}

// checkOneSegment checks that one segment in the bucket has the offsets [0,end) of a topic.
func (n node) checkOneSegment(topic string, end int64) {
	n.t.Helper()
	segments, err := n.api().Segments(n.t.Context(), topic, 0)
	must(n.t, err)
	for _, s := range segments {
		if s.Key != "" && s.Base == 0 && s.Next == end {
			return
		}
	}
	n.t.Errorf("no segment of %s has the offsets [0,%d): %+v", topic, end, segments)
}

// restorePending undoes the deletion that the release left unfinished. It follows extend, which ends the
// open transaction. Without the disks, the restore must report that records may be missing.
func (n node) restorePending(release string, hasDisks bool) {
	n.t.Helper()
	if !hasLevel4(release) {
		return
	}
	const restore = "topic restore trash-pending"
	n.await(restore + " --dry-run --accept-loss")
	if hasDisks {
		n.run(restore)
		n.checkCommitted("trash-pending", "ana", "eve")
		return
	}
	_, errs, err := binary.Run(n.t.Context(), binary.Build(n.t), nil, strings.Fields(restore+" --admin "+n.admin)...)
	if err == nil || !strings.Contains(errs, "--accept-loss") {
		n.t.Fatalf("a restore without the newest records: got %v:\n%s", err, errs)
	}
	n.run(restore + " --accept-loss")
	n.checkCommitted("trash-pending", "ana")
}
