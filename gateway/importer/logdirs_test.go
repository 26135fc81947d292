package importer

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func build(b batch.Builder, records ...batch.Record) []byte {
	b.LeaderEpoch = 7
	out, err := b.Build(records)
	if err != nil {
		panic(err)
	}
	return out
}

// data returns a batch of a producer, with the key at each offset.
func data(producer int64, transactional bool, key string, offsets ...tiers.Offset) []byte {
	var records []batch.Record
	for _, o := range offsets {
		records = append(records, batch.Record{Offset: o, Timestamp: int64(o%10) - 1, Key: []byte(key)})
	}
	return build(batch.Builder{ProducerID: producer, Transactional: transactional, Codec: batch.Gzip}, records...)
}

func marker(producer int64, kind byte, offset tiers.Offset) []byte {
	return build(batch.Builder{ProducerID: producer, Transactional: true, Control: true},
		batch.Record{Offset: offset, Key: []byte{0, 0, 0, kind}, Value: make([]byte, 6)})
}

func offsetCommit(at tiers.Offset, group string, offset int64) []byte {
	key := kmsg.OffsetCommitKey{Version: 1, Group: group, Topic: "t"}
	record := batch.Record{Offset: at, Key: key.AppendTo(nil)}
	if offset >= 0 {
		record.Value = (&kmsg.OffsetCommitValue{Version: 3, Offset: offset, LeaderEpoch: 7}).AppendTo(nil)
	}
	return build(batch.Builder{ProducerID: -1}, record)
}

// metadataLog describes the topic t.
func metadataLog(partitions byte) []byte {
	id := strings.Repeat("i", 16)
	return build(batch.Builder{ProducerID: -1}, batch.Record{Value: []byte("\x01\x02\x00\x02t" + id)},
		batch.Record{Offset: 1, Value: []byte("\x01\x03\x02\x00\x00\x00" + string(rune(partitions-1)) + id)})
}

func segmentName(dir string, base int64) string { return fmt.Sprintf("%s/%020d.log", dir, base) }

type files map[string][]byte

func (f files) write(t testing.TB) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, content := range f {
		path := filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestLogDirectoryKeepsCommittedRecordsAtTheirOffsets(t *testing.T) {
	t.Parallel()
	const o = 5_000_000_000 // more than one empty batch can span
	r, target := newRig(t), testenv.Start(t)
	dir := files{
		segmentName("t-0",
			o): slices.Concat(data(1, false, "a", o, o+1, o+2), data(2, true, "aborted", o+3), data(3, true, "b", o+4)),
		segmentName("t-0", o+10): slices.Concat(marker(2, abortMarker, o+10), data(2, true, "c", o+11, o+14),
			marker(3, commitMarker, o+15), marker(2, commitMarker, o+16)),
		segmentName("t-0", o+20):           nil,
		segmentName("t-0.0123-delete", 0):  []byte("ignored"),
		segmentName(metadataTopic+"-0", 0): metadataLog(1),
		segmentName(offsetsTopic+"-0", 0): slices.Concat(offsetCommit(0, "g", 1), offsetCommit(1, "gone", 1),
			offsetCommit(2, "g", o+4), offsetCommit(3, "gone", -1)),
		"replication-offset-checkpoint": fmt.Appendf(nil, "0\r\n2\r\nt 0 %d\r\n%s 0 4\r\n", o+20, offsetsTopic),
		"log-start-offset-checkpoint":   fmt.Appendf(nil, "0\n1\nt 0 %d\n", o+1),
		"cleaner-offset-checkpoint":     []byte("0\n1\nt 0 0\n"),
	}.write(t)
	im := r.plan(NewLogDirs(dir), target.Admin())
	if len(im.Plan.Problems) > 0 || !slices.Equal(im.Plan.Groups, []string{"g"}) ||
		im.Plan.Topics[0].Configs["retention.ms"] != "-1" {
		t.Fatalf("%+v", im.Plan)
	}
	r.must(im.Finish(r.ctx))
	target = target.Rebuild()
	r.must(target.Admin().Retain(r.ctx, "t", 0, true))
	r.has(target.Admin(), "5000000001:a 5000000002:a 5000000004:b 5000000011:c 5000000014:c")
	if p := r.partition(target.Admin()); p.LogStart != o+1 || p.LogEnd != o+20 {
		t.Errorf("%+v", p)
	}
	if got := r.committed(target.KafkaAddr()); got.At != o+4 || got.LeaderEpoch != -1 {
		t.Errorf("the group has %+v", got)
	}
	if v, err := target.Admin().Verify(r.ctx, "t", 0, client.Verify{}); err != nil || len(v.Unreadable) > 0 {
		t.Errorf("verify: %+v, %v", v, err)
	}
}

func TestIncompleteOrCorruptLogDirectory(t *testing.T) {
	t.Parallel()
	first, second := data(1, false, "a", 0, 1), data(1, false, "b", 2)
	both, file := slices.Concat(first, second), segmentName("t-0", 0)
	place := fmt.Sprintf("%s, byte %d, offset 2: ", file, len(first))
	changed := func(at int, value byte) files {
		b := slices.Clone(second)
		b[at] = value
		return files{file: slices.Concat(first, b)}
	}
	undecodable := changed(batch.HeaderSize, 0)
	b := undecodable[file][len(first):]
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	mark := func(offset int) []byte { return fmt.Appendf(nil, "0\n1\nt 0 %d\n", offset) }
	const marks = "replication-offset-checkpoint"
	target := testenv.Start(t)
	for name, c := range map[string]struct {
		files          files
		problem, fault string
	}{
		"last partition missing": {
			files{segmentName(metadataTopic+"-0", 0): metadataLog(2)},
			"partitions [1] are missing", "",
		},
		"above the watermark": {
			files{marks: mark(2)},
			"offsets 2 to 2 are above the checkpointed high watermark",
			"",
		},
		"below the watermark": {files{marks: mark(9)}, "below the checkpointed high watermark 9", ""},
		"torn tail":           {files{file: slices.Concat(both, second[:70])}, "the last 70 bytes", ""},
		"preallocated":        {files{file: slices.Concat(both, make([]byte, 99))}, "the last 99 bytes", ""},
		"segment missing": {
			files{segmentName("t-0", 5): nil, marks: mark(5)},
			"offsets 3 to 4 are in no file",
			"",
		},
		"open transaction": {
			files{file: slices.Concat(first, data(2, true, "x", 2))},
			"1 open transaction, from offset 2", "",
		},
		"remote only": {
			files{segmentName("t-1", 8): nil, "t-1/leader-epoch-checkpoint": []byte("0\n1\n0 3\n")},
			"t/1: offsets 3 to 7 are only in remote storage", "",
		},
		"saved file":      {files{file + ".damaged": first}, "does not read the 1 file", ""},
		"only saved file": {files{file: nil, file + ".stray": both}, "", file + ".stray; to import one"},
		"checksum":        {changed(len(second)-1, 1), "", place},
		"old format":      {changed(magicAt, 1), "", place + "message format v1"},
		"base offset":     {changed(0, 1), "", place + "the batch's offsets"},
		"truncated":       {files{file: both[:len(both)-1]}, "", place + "the batch is incomplete"},
		"undecodable":     {undecodable, "", file + ": import t-0: the batch at offset 2 is invalid"},
		"half checkpoint": {files{marks: []byte("0\n2\nt 0 3\n")}, "", marks + " is not a complete checkpoint"},
		"swap file":       {files{file + ".swap": nil}, "", "stopped during a compaction"},
	} {
		t.Run(name, func(t *testing.T) {
			r, all := newRig(t), files{file: both, marks: mark(3)}
			maps.Copy(all, c.files)
			defer target.Admin().DeleteTopic(r.ctx, "t")
			im, err := r.tryPlan(NewLogDirs(all.write(t)), target.Admin(), "t")
			if err == nil {
				if got := strings.Join(im.Plan.Problems, "\n"); !strings.Contains(got, c.problem) ||
					len(im.Plan.Problems) != min(len(c.problem), 1) {
					t.Errorf("the problems are %q, want %q", got, c.problem)
				}
				err = im.Finish(r.ctx)
			}
			if c.fault != "" {
				r.fails(err, c.fault)
				return
			}
			r.must(err)
			if _, got := r.records(target.Admin()); !strings.HasPrefix(got, "0:a 1:a") || strings.Contains(got, "x") {
				t.Errorf("the partition has %q", got)
			}
		})
	}
}

func TestNodeRejectsBatchesThatWouldBreakTheLog(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	begun, err := target.Admin().BeginImport(r.ctx,
		client.NewImport{Topic: client.NewTopic{Name: "t"}, Source: "s", SourceConfigs: map[string]string{
			"retention.ms": "5", "strandline.legal.hold": "true", "confluent.x": "1", "remote.storage.enable": "false",
		}})
	r.must(err)
	if len(begun.Skipped) != 2 || begun.Topic.Configs["retention.ms"] != "-1" || len(begun.Topic.Configs) != 3 {
		t.Errorf("%+v", begun)
	}
	plain := data(-1, false, "a", 0)
	for want, batches := range map[string][]byte{
		"the log ends at 0":     data(-1, false, "a", 1),
		"belongs to producer 4": data(4, false, "a", 0),
		"previous batch ends":   slices.Concat(plain, data(-1, false, "a", 2)),
		"malformed":             plain[:len(plain)-1],
	} {
		_, err := target.Admin().ImportBatches(r.ctx, begun.Topic, 0, 1, batches)
		r.fails(err, want)
	}
	_, err = target.Admin().ImportBatches(r.ctx, begun.Topic, 0, 2, plain)
	r.fails(err, "purged")
	r.fails(target.Admin().ChangeImport(r.ctx, "t", client.ImportChange{TopicID: begun.Topic.ID, OpenAt: []int64{1}}),
		"ends at offset 0")
}

// FuzzSource gives the same bytes to every parser. Whatever they accept must yield consecutive batches.
func FuzzSource(f *testing.F) {
	f.Add(slices.Concat(data(2, true, "a", 0, 2), marker(2, abortMarker, 3), data(-1, false, "b", 9)))
	f.Add(offsetCommit(0, "g", 1))
	f.Add(metadataLog(2))
	f.Add(configRecord("t", "retention.ms", "1"))
	f.Add(slices.Concat(message(0, 1, 0, "a", nil), wrapper(1, 3, 0, message(1, 0, 0, "b", nil))))
	f.Add([]byte("0\n1\nt 0 3\n"))
	f.Fuzz(func(t *testing.T, in []byte) {
		dir := files{segmentName(".", 0): in, "partition.metadata": in}.write(t)
		_, _ = readCheckpoint(filepath.Join(dir, "partition.metadata"))
		_, _ = readTopicID(dir)
		_, _ = readKraft(dir)
		newKraft().apply(in)
		_ = applyCommit(map[string]map[tiers.TopicPartition]commit{}, map[string]bool{"t": true},
			batch.Record{Key: in, Value: in})
		checked := func() *importbatch.Chunker {
			return newChunker(1, func(c importbatch.Chunk) ([]byte, error) {
				for b, err := range batch.Split(c.Batches) {
					if err != nil || b.BaseOffset != c.Base || b.ProducerID != -1 || !batch.VerifyCRC(b.Bytes) {
						t.Fatalf("at offset %d: %+v, %v", c.Base, b.Header, err)
					}
					c.Base = b.Next()
				}
				return nil, nil
			})
		}
		c := checked()
		if next, err := visitFetched(kmsg.FetchResponseTopicPartition{RecordBatches: in}, 1, 100, c.Add); err == nil {
			_ = c.Finish(next)
		}
		if l, err := scanLog(t.Context(), dir, 0); err == nil {
			if c = checked(); l.read(t.Context(), 1, l.end, c.Add) == nil {
				_ = c.Finish(l.end)
			}
		}
	})
}

func TestReplicaOfADeletedTopicIsRejected(t *testing.T) {
	t.Parallel()
	replica := func(id byte, offsets ...tiers.Offset) string {
		return files{
			segmentName("t-0", 0):           data(1, false, "a", offsets...),
			"t-0/partition.metadata":        fmt.Appendf(nil, "version: 0\ntopic_id: %s", tiers.TopicID{id}),
			"replication-offset-checkpoint": fmt.Appendf(nil, "0\n1\nt 0 %d\n", len(offsets)),
		}.write(t)
	}
	r := newRig(t)
	found, err := NewLogDirs(replica(1, 0), replica(2, 0, 1)).describe(r.ctx, selection{})
	r.must(err)
	r.fails(found.topics[0].err, "different topics")
}

func TestLongestReplicaWinsAmongEqualWatermarks(t *testing.T) {
	t.Parallel()
	replica := func(offsets ...tiers.Offset) string {
		return files{
			segmentName("t-0", 0):           data(1, false, "a", offsets...),
			"replication-offset-checkpoint": []byte("0\n1\nt 0 1\n"),
		}.write(t)
	}
	found, err := NewLogDirs(replica(0), replica(0, 1, 2), replica(0, 1)).describe(t.Context(), selection{})
	if err != nil || len(found.problems) != 1 || !strings.Contains(found.problems[0], "offsets 1 to 2 are above") {
		t.Errorf("%q, %v", found.problems, err)
	}
}

func TestNewestEpochWinsAmongReplicas(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	replica := func(epochs string, epoch tiers.LeaderEpoch, key string, offsets ...tiers.Offset) string {
		log := data(1, false, "a", 0)
		if len(offsets) > 0 {
			tail := data(1, false, key, offsets...)
			batch.Stamp(tail, offsets[0], epoch)
			log = append(log, tail...)
		}
		return files{
			segmentName("t-0", 0): log, "t-0/leader-epoch-checkpoint": []byte(epochs),
			"replication-offset-checkpoint": []byte("0\n1\nt 0 1\n"),
		}.write(t)
	}
	diverged, newer := replica("", 7, "x", 1, 2, 3), replica("", 8, "b", 1, 2)
	elected := replica("0\n2\n7 0\n9 1\n", 0, "")
	for _, c := range []struct {
		dirs []string
		want string
	}{
		{[]string{diverged, newer}, "0:a 1:b 2:b"},
		{[]string{newer, diverged}, "0:a 1:b 2:b"},
		{[]string{diverged, elected}, "0:a"},
	} {
		r.must(r.plan(NewLogDirs(c.dirs...), target.Admin()).Finish(r.ctx))
		r.has(target.Admin(), c.want)
		r.must(target.Admin().DeleteTopic(r.ctx, "t"))
	}
}

func TestUnreadableTopicsOfALogDirectoryDoNotStopTheOthers(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	good := data(1, false, "a", 0)
	old, corrupt := slices.Clone(good), slices.Clone(good)
	old[magicAt], corrupt[len(good)-1] = 1, 1
	dir := files{
		segmentName(offsetsTopic+"-0", 0): old, segmentName("old-0", 0): old, segmentName("corrupt-0", 0): corrupt,
		segmentName("t-0", 0): good,
	}.write(t)
	_, err := r.tryPlan(NewLogDirs(dir), target.Admin())
	r.fails(err, offsetsTopic, "--skip-group '*'")
	im := r.planned(Options{Source: NewLogDirs(dir), Admin: target.Admin(), SkipGroups: []string{"*"}})
	r.fails(im.Finish(r.ctx), "the import of old, corrupt failed", "old-0", "corrupt-0", "the other topics are open")
	r.hasTopics(target.Admin(), "corrupt* t")
	r.has(target.Admin(), "0:a")
}
