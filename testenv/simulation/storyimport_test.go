package simulation

// The importer is internal to the command, so a story sends the same requests itself. It covers the backup's reading
// and plan, and the node's side of an import.

import (
	"fmt"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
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
	state := checked(backup.Read(s.ctx, s.target, []string{storyTopic}, nil))(s.world)
	source := checked(state.Topics())(s.world)[storyTopic]
	log := source.Logs[0]
	checked(state.PlanRestore(s.ctx, source, []tiers.Offset{log.Truth.Bound}, nil))(s.world)

	name := fmt.Sprint("copy-", len(s.copies))
	topic := granted(s, func(a *admin.Client) (admin.Import, error) {
		return a.BeginImport(s.ctx, admin.NewImport{
			Topic:  admin.NewTopic{Name: name, Replication: new(int16(min(2, len(s.machines))))},
			Source: "bucket topic " + source.ID.String(), Synced: time.Now(),
			SourceConfigs: settings{"retention.ms": source.Overrides["retention.ms"]},
		})
	}).Topic
	s.copies = append(s.copies, checked(tiers.ParseTopicID(topic.ID))(s.world).Hex())
	s.retry("the import of "+name, func() error { return s.importLog(topic, log) })
	for _, o := range source.Offsets {
		offsets := admin.ImportedOffsets{Offsets: []admin.ImportedOffset{{Topic: name, Offset: int64(o.Offset)}}}
		s.retry("the offset of "+o.Group, func() error { return s.api().ImportOffsets(s.ctx, o.Group, offsets) })
	}
	open := admin.ImportChange{TopicID: topic.ID, OpenAt: []int64{int64(log.Truth.Bound)}}
	s.retry("opening "+name, func() error { return s.api().ChangeImport(s.ctx, name, open) })
	s.retain(name)

	// A backup's copy has no trash, and importLog covers the offsets below the log start with empty batches.
	want := newHistory(s.live.compacted)
	want.facts = slices.DeleteFunc(slices.Clone(s.live.facts), func(f *fact) bool { return f.offset < s.live.start })
	for group, at := range s.live.offsets {
		want.offsets[group] = max(at, s.live.start)
	}
	s.checkTopic(name, want)
}

// importLog appends the records that the topic lacks.
func (s *story) importLog(topic admin.Topic, log *storedlog.Log) error {
	at, err := s.api().ImportBatches(s.ctx, topic, 0, 0, nil)
	if err != nil {
		return err
	}
	out := importbatch.NewChunker(tiers.Offset(at.End), func(c importbatch.Chunk) ([]byte, error) {
		_, err := s.api().ImportBatches(s.ctx, topic, 0, 0, c.Batches)
		return c.Batches, err
	})
	if err := out.Finish(log.Truth.Start); err != nil {
		return err
	}
	if err := log.Read(s.ctx, out.Next, log.Truth.Bound, out.Add); err != nil {
		return err
	}
	return out.Finish(log.Truth.Bound)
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
