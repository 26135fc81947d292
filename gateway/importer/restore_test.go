package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/await"
)

// restoreFrom restores the topic t as "copy", after a mistake, and returns the notes.
var restoreFrom = map[string]func(o origin, given map[string]string) []string{
	"trash": func(o origin, given map[string]string) []string {
		o.must(o.Admin().DeleteTopic(o.t.Context(), "t"))
		r, err := o.Admin().RestoreTopic(o.t.Context(), client.NewRestore{Topic: "t", As: "copy", Configs: given})
		o.must(err)
		await.True(o.t, "the restore", func() bool {
			all, err := o.Admin().TopicRestores(o.t.Context())
			return err == nil && all.Restores[0].State == client.RestoreComplete
		})
		return r.Notes
	},
	"backup": func(o origin, given map[string]string) []string {
		o.must(o.Broker().BackUpOffsets(o.t.Context(), "g"))
		return o.importCopy(&Bucket{Bucket: o.Bucket.Clone()}, given)
	},
}

func (o origin) importCopy(source *Bucket, given map[string]string) []string {
	o.t.Helper()
	source.As = "copy"
	im, err := New(o.t.Context(),
		Options{Admin: o.Admin(), Source: source, Topics: []string{"t"}, Configs: given, Warn: o.t.Logf})
	o.must(err)
	if len(im.Plan.Problems) > 0 {
		o.t.Fatalf("the import needs a confirmation: %q", im.Plan.Problems)
	}
	o.must(im.Finish(o.t.Context()))
	return im.Plan.Notes
}

func (o origin) commit(offset int64) {
	o.t.Helper()
	o.must(o.Admin().SetProgress(o.t.Context(), "t", 0, client.Reader{Group: "g"}, 1, offset))
}

func (o origin) wantOffset(want int64) {
	o.t.Helper()
	g, err := o.Admin().Group(o.t.Context(), "g")
	o.must(err)
	restored := func(c client.GroupOffset) bool { return c.Topic == "copy" && c.Committed == want }
	if !slices.ContainsFunc(g.Offsets, restored) {
		o.t.Errorf("the group has %+v, want offset %d in the copy", g.Offsets, want)
	}
}

func (o origin) wantNote(notes []string, want string) {
	o.t.Helper()
	if !strings.Contains(strings.Join(notes, "\n"), want) {
		o.t.Errorf("the notes %q lack %q", notes, want)
	}
}

// joinGroup adds a member that reads another topic.
func (o origin) joinGroup() {
	o.CreateTopic("other", 1, nil)
	c, err := kgo.NewClient(kgo.SeedBrokers(o.KafkaAddr()), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("other"))
	o.must(err)
	o.t.Cleanup(c.Close)
	await.True(o.t, "a member", func() bool {
		g, err := o.Admin().Group(o.t.Context(), "g")
		return err == nil && len(g.Detail) == 1
	})
}

func TestRestoresFromTheTrashAndFromABackupFollowOnePlan(t *testing.T) {
	t.Parallel()
	type set = map[string]string
	const policy, paused = "strandline.retention.policy", "remote.log.copy.disable"
	// The records are from 1970, and the tests never run retention on the original.
	cases := map[string]struct {
		original, later, given, want set
		member                       bool
		note                         string
	}{
		"limits that the records meet stay": {
			original: set{retentionMs: "9000000000000", retentionBytes: "1000000"},
			want:     set{retentionMs: "9000000000000", retentionBytes: "1000000"},
		},
		"records that are too old stay": {
			original: set{retentionMs: "60000"}, want: set{retentionMs: "-1"}, note: "its limit of 60000 would remove",
		},
		"records that are too old for the default stay": {
			want: set{retentionMs: "-1"}, note: "its limit of 604800000 would remove",
		},
		"records that are too large stay": {
			original: set{retentionMs: "-1", retentionBytes: "10"}, want: set{retentionBytes: "-1"},
			note: "its limit of 10 would remove",
		},
		"a given limit wins": {
			original: set{retentionMs: "60000"}, given: set{retentionMs: "70000"}, want: set{retentionMs: "70000"},
			note: "retention.ms is 70000, as given with --set",
		},
		"a policy keeps deciding": {
			original: set{policy: "builtin:tiered-age", policy + ".config": `{"drop_local_ms":0}`, retentionMs: "60000"},
			want:     set{policy: "builtin:tiered-age", retentionMs: "60000"},
		},
		"no limit takes the place of a policy": {
			original: set{policy: "builtin:tiered-age", policy + ".config": `{"drop_local_ms":0}`, retentionBytes: "99999"},
			given:    set{policy: ""}, want: set{retentionMs: "-1", retentionBytes: "-1"}, note: "no effect under the policy",
		},
		"an object-first topic uploads again": {
			original: set{disklessEnable: "true", retentionMs: "-1"},
			later:    set{paused: "true", "local.retention.ms": "-2", "local.retention.bytes": "-2"},
			want:     set{disklessEnable: "true", paused: "false"}, note: "must be uploaded",
		},
		"a group with members gets its offsets": {original: set{retentionMs: "-1"}, member: true},
	}
	for name, c := range cases {
		for source, restore := range restoreFrom {
			t.Run(name+", from the "+source, func(t *testing.T) {
				t.Parallel()
				o := newOrigin(t)
				o.CreateTopic("t", 1, c.original)
				for second := range int64(2) {
					o.write(second + 1)
					o.upload()
				}
				o.commit(1)
				changes := map[string]*string{}
				for name, value := range c.later {
					changes[name] = &value
				}
				if len(changes) > 0 {
					o.must(o.Admin().AlterConfigs(t.Context(), "t", changes))
				}
				if c.member {
					o.joinGroup()
				}
				o.wantNote(restore(o, c.given), c.note)
				o.wantOffset(1)
				got, err := o.Admin().Topic(t.Context(), "copy")
				o.must(err)
				for name, want := range c.want {
					if got.Configs[name] != want {
						t.Errorf("%s is %q, want %q", name, got.Configs[name], want)
					}
				}
				if c.given[retentionMs] == "" && c.want[policy] == "" {
					await.Success(t, "retention", func() error {
						owner, err := o.Broker().Owner("copy", 0)
						if err != nil {
							return err
						}
						return owner.Retain(t.Context())
					})
					o.want("copy", "0:1 1:2")
				}
			})
		}
	}
}

func TestEveryLoweredOffsetIsReported(t *testing.T) {
	t.Parallel()
	for name, restore := range map[string]func(origin) []string{
		"the backup lacks the newest records": func(o origin) []string { return restoreFrom["backup"](o, nil) },
		"the copy ends at a time": func(o origin) []string {
			o.upload()
			o.must(o.Broker().BackUpOffsets(o.t.Context(), "g"))
			return o.importCopy(&Bucket{Bucket: o.Bucket.Clone(), Until: time.Unix(2, 0)}, nil)
		},
		"a trim has passed the group": func(o origin) []string {
			o.commit(1)
			_, err := o.Admin().Trim(o.t.Context(), "t", 0, client.Trim{To: new(client.Position(2)), Confirm: true})
			o.must(err)
			o.commit(3)
			r, err := o.Admin().RestoreTopic(o.t.Context(), client.NewRestore{Topic: "t", As: "copy"})
			o.must(err)
			await.Success(o.t, "the restore", func() error {
				if got, err := o.Admin().Topic(o.t.Context(), "copy"); err != nil || got.Import != nil {
					return fmt.Errorf("%+v, %w", got, err)
				}
				return nil
			})
			return r.Notes
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrigin(t)
			o.CreateTopic("t", 1, map[string]string{retentionMs: "-1"})
			o.write(1)
			o.upload()
			o.write(2, 3)
			o.commit(3)
			o.wantNote(restore(o), "group g moves back from offset 3 to 1 in partition 0")
			o.wantOffset(1)
		})
	}
}

// The first segment has a recent record, which the copy lacks.
func TestCopyThatEndsWithinASegmentDoesNotExpire(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.CreateTopic("t", 1, nil)
	o.write(1)
	o.write(time.Now().Unix())
	o.upload()
	o.wantNote(o.importCopy(&Bucket{Bucket: o.Bucket, Until: time.Unix(2, 0)}, nil), `retention.ms is set to "-1"`)
}
