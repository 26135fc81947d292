package importer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/batch"
)

func (r *rig) produceOld(cl *kgo.Client, keys string) {
	r.Helper()
	for key := range strings.FieldsSeq(keys) {
		r.must(cl.ProduceSync(r.ctx,
			&kgo.Record{Key: []byte(key), Value: []byte("v"), Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	}
}

// The records are two hours old. Another run does the final step, after both sides have changed.
func TestFinalStepAdoptsChangedSettings(t *testing.T) {
	t.Parallel()
	const hour, day = "retention.ms=3600000", "retention.ms=86400000"
	for name, c := range map[string]struct {
		keys, initial, setFirst, source, local, setLast string
		confirm, began030, removes                      bool
		want, shown                                     string
	}{
		"raised": {
			initial: hour, source: "retention.ms=-1 segment.ms=900000", want: "retention.ms=-1 segment.ms=900000",
			shown: "retention.ms changes from 3600000 to -1",
		},
		"reset":     {initial: day + " segment.ms=900000", source: "segment.ms=604800000", want: "segment.ms="},
		"compacted": {initial: hour, source: "cleanup.policy=compact", want: "cleanup.policy=compact " + hour},
		"compacted with old versions": {
			keys: "a a", initial: hour, source: "cleanup.policy=compact",
			want: "cleanup.policy=delete retention.ms=-1", shown: "compaction would remove records",
		},
		"no longer compacted": {
			initial: "cleanup.policy=compact " + hour, source: "cleanup.policy=delete",
			want: "cleanup.policy=delete retention.ms=-1", shown: "would remove records",
		},
		"lowered harmlessly": {initial: "retention.ms=-1", source: day, want: day},
		"lowered":            {initial: day, source: hour, want: day, shown: "keeps safer ones"},
		"lowered in bytes":   {initial: day, source: "retention.bytes=1", want: "retention.bytes=-1"},
		"confirmed":          {initial: day, source: hour, confirm: true, removes: true, want: hour},
		"set last":           {initial: hour, setLast: "retention.ms=-1", want: "retention.ms=-1", shown: "--set"},
		"set first":          {initial: day, setFirst: day, source: "retention.ms=-1", want: day},
		"changed here": {
			initial: hour, local: day, source: "retention.ms=-1 segment.ms=900000", want: day + " segment.ms=900000",
			shown: "as it was set here",
		},
		"begun by 0.3.0": {
			began030: true, initial: hour, local: "segment.ms=900000", source: "retention.ms=-1",
			want: "retention.ms=-1 segment.ms=900000", shown: "it may have been set here",
		},
		"begun by 0.3.0 with --set": {began030: true, initial: hour, setFirst: day, confirm: true, want: day},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			source, target, producer := r.nodes(parseSettings(c.initial))
			keys, records := "a b", "0:a 1:b"
			if c.keys != "" {
				keys, records = c.keys, "0:a 1:a"
			}
			r.produceOld(producer, keys)
			o := Options{Source: r.cluster(source.KafkaAddr()), Admin: target.Admin()}
			o.Configs = parseSettings(c.setFirst)
			r.must(r.catchUp(r.planned(o)))
			if c.began030 {
				r.must(target.Admin().DeleteGroup(r.ctx, settingsBookmarks))
			}
			if c.local != "" {
				r.alter(target.Admin(), c.local)
			}
			o.Configs, o.Confirm = parseSettings(c.setLast), func(string) bool { return c.confirm }
			final := r.planned(o)
			if c.source != "" { // after the plan, as during --wait
				r.alter(source.Admin(), c.source)
			}
			r.must(final.Finish(r.ctx))
			r.hasSettings(target.Admin(), c.want)
			r.mentions(r.warnings, c.shown)
			r.must(target.Admin().Retain(r.ctx, "t", 0, true))
			if c.removes {
				records = ""
			}
			r.has(target.Admin(), records)
			if groups, err := target.Admin().Groups(r.ctx); err != nil || len(groups) > 0 {
				t.Errorf("the import left the groups %v: %v", groups, err)
			}
		})
	}
}

func TestPlanWarnsOfRecordsThatExpireAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.produceOld(producer, "a")
	for set, warns := range map[string]bool{
		"": false, "retention.ms=3600000": true, "retention.ms=3600000 cleanup.policy=compact": false,
		"retention.bytes=1": true,
	} {
		im := r.planned(Options{
			Source: r.cluster(source.KafkaAddr()), Admin: target.Admin(), Configs: parseSettings(set),
		})
		if strings.Contains(strings.Join(im.Plan.Notes, ""), "as soon as the topic opens") != warns {
			t.Errorf("with %q, the notes are %q", set, im.Plan.Notes)
		}
	}
}

// 0.3.0 copied batches as they were, and left no bookmark.
func TestUncorrectedCopyOfAnEarlierReleaseStartsAgain(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	now := time.Now().UnixMilli()
	log := slices.Concat(stamped(1, 0, 1), stamped(-1, 1, now))
	begun, err := target.Admin().BeginImport(r.ctx, client.NewImport{
		Topic:  client.NewTopic{Name: "t", Configs: parseSettings("retention.ms=604800000")},
		Source: "log directory, topic ID unknown", Synced: time.Now(),
	})
	r.must(err)
	_, err = target.Admin().ImportBatches(r.ctx, begun.Topic, 0, 1, log)
	r.must(err)
	r.must(r.plan(NewLogDirs(files{segmentName("t-0", 0): log}.write(t)), target.Admin()).Finish(r.ctx))
	r.hasSettings(target.Admin(), "retention.ms=604800000")
	r.must(target.Admin().Retain(r.ctx, "t", 0, true))
	r.has(target.Admin(), "0:k 1:k")
}

// configRecord sets a setting of a topic, or of all brokers. An empty value deletes it.
func configRecord(topic, name, value string) []byte {
	compact := func(s string) string { return string(rune(len(s)+1)) + s }
	kind, to := "\x02", compact(value)
	if topic == "" {
		kind = "\x04"
	}
	if value == "" {
		to = "\x00"
	}
	return []byte("\x01\x04\x00" + kind + compact(topic) + compact(name) + to + "\x00")
}

func TestLogDirectoryOffersTheSettingsOfItsMetadataLog(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	plain := batch.Builder{ProducerID: -1}
	all := files{
		segmentName("t-0", 0):    data(-1, false, "a", 0),
		"t-0/partition.metadata": []byte("version: 0\ntopic_id: aWlpaWlpaWlpaWlpaWlpaQ"),
	}
	without := r.plan(NewLogDirs(all.write(t)), target.Admin())
	r.mentions(without.Plan.Notes, "t: the settings are unknown")

	all[metadataTopic+"-0/00000000000000000008-0000000001.checkpoint"] = slices.Concat(metadataLog(1), build(plain,
		batch.Record{Offset: 2, Value: configRecord("t", "cleanup.policy", "compact")},
		batch.Record{Offset: 3, Value: configRecord("t", "segment.ms", "900000")}))
	all[segmentName(metadataTopic+"-0", 7)] = build(plain,
		batch.Record{Offset: 7, Value: configRecord("t", "cleanup.policy", "delete")}, // precedes the snapshot
		batch.Record{Offset: 8, Value: configRecord("t", "segment.ms", "")},
		batch.Record{Offset: 9, Value: configRecord("", "log.retention.ms", "5000")})
	dir := all.write(t)
	offered := r.plan(NewLogDirs(dir), target.Admin())
	r.mentions(offered.Plan.Notes, "the settings cleanup.policy=compact retention.ms=5000, which --adopt-settings")
	if got := offered.Plan.Topics[0].Configs[cleanupPolicy]; got != "delete" {
		t.Errorf("without the option, the policy is %s", got)
	}
	r.must(r.planned(Options{Source: NewLogDirs(dir), Admin: target.Admin(), AdoptSettings: true}).Finish(r.ctx))
	r.hasSettings(target.Admin(), "cleanup.policy=compact retention.ms=5000 retention.bytes=-1 segment.ms=")
}
