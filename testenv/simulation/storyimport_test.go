package simulation

// The operation of stories that restores a topic from a backup, with the code of `import --from-bucket`.

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers/remote"
)

// importBackup takes a round, and restores the story's topic from it under another name. An old round has a retention
// limit, which all of its records have passed by the time of the import.
func (s *story) importBackup(old bool) {
	s.awaitRestore()
	s.awaitErasures()
	s.commitLate()
	s.uploadStable(storyTopic)
	if old {
		limit := time.Since(s.began) + 15*time.Second
		s.configure(settings{"retention.ms": fmt.Sprint(limit.Milliseconds())})
		s.backUpOffsets()
		s.configure(settings{"retention.ms": "-1"})
		s.sleep(limit)
	} else {
		s.backUpOffsets()
	}
	name := fmt.Sprint("copy-", len(s.copies))
	options := importer.Options{
		Admin: s.api(), Source: &importer.Bucket{Bucket: s.target, As: name, AcceptErased: true},
		Topics: []string{storyTopic}, Replication: new(int16(min(2, len(s.machines)))), Warn: s.note,
	}
	s.must(checked(importer.New(s.ctx, options))(s.world).Finish(s.ctx))
	s.copies = append(s.copies, s.topicID(name))
	s.retain(name)

	// A backup's copy has no trash, and no records below the log start.
	want := newHistory(s.live.compacted)
	want.start = s.live.start
	want.facts = slices.DeleteFunc(slices.Clone(s.live.facts), func(f *fact) bool { return f.offset < s.live.start })
	for group, at := range s.live.offsets {
		want.offsets[group] = max(at, s.live.start)
	}
	s.checkTopic(name, want)
}

// The round passes because a rebuild would regenerate the object, so an import and a repair must do without it too.
func TestBackupWithoutAMetadataObjectIsUsable(t *testing.T) {
	for _, use := range []string{"import", "repair"} {
		t.Run(use, func(t *testing.T) {
			directedStory(t, func(s *story) {
				s.take("begin", "abort", "upload", "wait")
				s.retain(storyTopic)
				objects := s.bucket.Keys(remote.TopicsPrefix + s.topicID(storyTopic))
				records, metadata := objects[0], objects[1]
				s.must(s.bucket.Delete(s.ctx, metadata))
				if use == "import" {
					s.importBackup(false)
				} else {
					s.backUp()
					s.must(s.bucket.Delete(s.ctx, records))
				}
				s.repairSegments()
			})
		})
	}
}

// Only the regenerated metadata of the first segment shows where the transaction that the second aborts began.
func TestImportWithoutAnyMetadataObjectOmitsAbortedRecords(t *testing.T) {
	directedStory(t, func(s *story) {
		s.take("begin", "upload", "abort", "upload")
		objects := s.bucket.Keys(remote.TopicsPrefix + s.topicID(storyTopic))
		s.equal(len(objects), 4)
		s.sleep(10 * time.Second)
		s.retain(storyTopic) // otherwise the node would upload the segments again
		s.must(s.bucket.Delete(s.ctx, objects[1], objects[3]))
		s.importBackup(false)
		s.repairSegments()
	})
}
