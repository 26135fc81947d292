package simulation

// A seed draws topics and a series of activations and rollbacks. Each is previewed, applied, and compared with
// what a consumer reads afterwards.

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/wasm"
)

const compactionPolicy = "strandline.compaction.policy"

func TestPoliciesDoWhatTheirPreviewsSaid(t *testing.T) {
	for _, d := range []*deployment{singleNode, cluster} {
		t.Run(d.name, func(t *testing.T) {
			build := func(ctx context.Context) *world { return d.newWorld(ctx, 0) }
			runWorld(t, t.Name(), build, func(w *world) {
				w.tune = func(c *gateway.Config) { // only the test starts passes
					manual(c)
					c.RetentionCheck, c.Cleaner.CheckInterval = time.Hour, time.Hour
				}
				w.start()
				var playing sync.WaitGroup
				playing.Go(func() { // a failed step ends this goroutine
					for n := range max(*seedCount, 4) {
						w.playActivations(*firstSeed + n)
					}
				})
				playing.Wait()
			})
		})
	}
}

func TestRetentionPreviewsCoverTheWriteAheadLog(t *testing.T) {
	var slow slowCopier
	directedAfter(t, intercepting(func(_ *machine, d *gateway.Deps) { d.Scheduler = &slow }),
		func(w *world, a, _, _ *machine) {
			slow.w = w
			w.createOn("t", settings{"diskless.enable": "true", "retention.ms": "-1"}, a)
			old := admin.Record{Value: []byte("v"), Timestamp: time.Now().Add(-2 * time.Hour)}
			preview := func(changes settings) admin.Effect {
				checked(a.admin().ProduceTo(w.ctx, "t", 0, old))(w)
				check := checked(a.admin().PreviewConfigs(w.ctx, "t", changesTo(changes)))(w)
				effects := slices.Concat(check.Effects, check.PolicyEffects)
				w.require(len(effects) > 0, "the preview of %v is empty", changes)
				return effects[len(effects)-1]
			}
			proposals := []settings{
				{"retention.ms": "1000"},
				{retentionPolicy: "tiered-age", retentionConfig: `{"drop_local_ms":0,"expire_ms":1000}`},
			}
			for i, changes := range proposals {
				w.equal(preview(changes).NewLogStart, i+1)
			}
			slow.stuck.Store(true)
			defer slow.stuck.Store(false)
			w.require(strings.Contains(preview(proposals[1]).Unknown, "write-ahead log"), "the cause is missing")

			// An unknown effect would make a script need --yes, so retention.* is judged by the segments.
			for age, want := range map[string]int{"1000": 1, "86400000": 0} {
				check := checked(a.admin().PreviewConfigs(w.ctx, "t", changesTo(settings{"retention.ms": age})))(w)
				w.equal(len(check.Effects), want)
				for _, e := range check.Effects {
					w.equal([]any{e.Unknown, e.NewLogStart}, []any{"", 2})
				}
				w.require(strings.Contains(fmt.Sprint(check.Warnings), "offsets [2,3) of t/0"), "%q", check.Warnings)
			}
		})
}

func TestPreviewWaitsForTheWriteAheadLogAlthoughAnotherHasGivenUp(t *testing.T) {
	var slow slowCopier
	directedAfter(t, intercepting(func(_ *machine, d *gateway.Deps) { d.Scheduler = &slow }),
		func(w *world, a, b, _ *machine) {
			slow.w = w
			for _, name := range []string{"stalled", "healthy"} {
				w.createOn(name, settings{"diskless.enable": "true", "retention.ms": "-1"}, a)
			}
			preview := func(through *machine, name string) admin.ConfigCheck {
				old := admin.Record{Value: []byte("v"), Timestamp: time.Now().Add(-2 * time.Hour)}
				checked(a.admin().ProduceTo(w.ctx, name, 0, old))(w)
				return checked(through.admin().PreviewConfigs(w.ctx, name, changesTo(settings{"retention.ms": "1000"})))(w)
			}
			for i, through := range []*machine{a, b} {
				slow.stuck.Store(true)
				stalled := preview(through, "stalled")
				slow.stuck.Store(false)
				w.require(strings.Contains(fmt.Sprint(stalled.Warnings), "write-ahead log"), "%+v", stalled)
				healthy := preview(through, "healthy")
				w.require(len(healthy.Warnings) == 0 && len(healthy.Effects) == 1, "%+v", healthy)
				w.equal(healthy.Effects[0].NewLogStart, i+1)
			}
		})
}

// previewedTopic is a topic with two partitions.
type previewedTopic struct {
	*world
	draw *dice
	name string
}

func (w *world) playActivations(seed uint64) {
	t := previewedTopic{w, newDice(seed, uint64(len(w.machines))), fmt.Sprint("seed-", seed)}
	configs := settings{
		"cleanup.policy": pick(t.draw, []string{"delete", "compact,delete"}), "retention.ms": "-1",
		// Above a third there is no limit per hour, but an expiry still takes several passes.
		retentionPolicy + ".max.percent": "34", retentionPolicy + ".min.ms": pick(t.draw, []string{"0", "9000000"}),
	}
	if w.single() && t.draw.oneIn(2) {
		configs["remote.storage.enable"] = "false"
	} else if t.draw.oneIn(2) {
		configs["diskless.enable"] = "true"
	}
	reversed := slices.Clone(w.machines)
	slices.Reverse(reversed)
	w.createAssigned(t.name, configs, w.machines, reversed)
	for range 4 {
		t.write()
		t.activate(t.drawCompaction())
	}
	t.rollBack("compaction")
	for range 2 {
		t.write()
		t.activate(t.drawRetention())
	}
	t.rollBack("retention")
}

// write adds records that are a whole number of hours old. Some stay in the active segment.
func (t previewedTopic) write() {
	for range 3 {
		index := int32(t.draw.below(2))
		at := time.Now().Add(-time.Duration(2+t.draw.below(3)) * time.Hour)
		var records []admin.Record
		for range 1 + t.draw.below(4) {
			key := fmt.Append(nil, pick(t.draw, []string{"a", "b", "c"}), t.draw.below(4))
			value := fmt.Appendf(nil, `{"email":"x","n":%d}`, t.draw.below(3))
			records = append(records, admin.Record{Key: key, Value: value, Timestamp: at})
		}
		checked(t.admin().ProduceTo(t.ctx, t.name, index, records...))(t.world)
		if t.draw.oneIn(2) {
			t.must(t.admin().Roll(t.ctx, t.name, index))
		}
	}
}

// drawModule proposes a built-in policy, or one of two versions of a copy that need not be pushed yet.
func (t previewedTopic) drawModule(q *admin.PreviewQuery, setting, name string, configs ...string) {
	q.Changes[setting] = &name
	if !t.draw.oneIn(4) {
		module := checked(builtin.Module(name))(t.world)
		m := checked(wasm.Inspect(module))(t.world).Manifest
		m.Name, m.Version = "my-"+name, fmt.Sprint(t.draw.below(2))
		q.Module = checked(wasm.SetManifest(module, m))(t.world)
		q.Changes[setting] = new(wasm.DigestOf(q.Module))
	}
	if !t.draw.oneIn(3) {
		q.Changes[setting+".config"] = new(pick(t.draw, configs))
	}
}

func (t previewedTopic) drawCompaction() admin.PreviewQuery {
	q := admin.PreviewQuery{Kind: "compaction", Changes: changesTo(settings{compactionPolicy + ".uncompacted": "true"})}
	if t.draw.oneIn(3) {
		q.Changes["strandline.compaction.rules"] = new(pick(t.draw, []string{"- drop: value.n == 0", "- redact: email"}))
	} else {
		t.drawModule(&q, compactionPolicy, "key-prefix", `{"prefixes":["a"]}`, `{"prefixes":["b","c"]}`)
	}
	if t.draw.oneIn(3) {
		q.Changes[compactionPolicy+".max.percent"] = new(pick(t.draw, []string{"40", "100"}))
	}
	return q
}

func (t previewedTopic) drawRetention() admin.PreviewQuery {
	q := admin.PreviewQuery{Kind: "retention", Changes: map[string]*string{}}
	t.drawModule(&q, retentionPolicy, "tiered-age",
		`{"drop_local_ms":0,"expire_ms":5400000}`, `{"drop_local_ms":0,"expire_ms":9000000}`)
	return q
}

func (t previewedTopic) activate(q admin.PreviewQuery) {
	t.change(q, func(api *admin.Client) { t.must(api.AlterConfigs(t.ctx, t.name, q.Changes)) })
}

// rollBack previews the previous policy as the node reports it, and restores it through the rollback's route.
func (t previewedTopic) rollBack(kind string) {
	p := checked(t.admin().TopicPolicy(t.ctx, t.name))(t.world)
	changes := changesTo(settings{retentionPolicy: p.Previous, retentionConfig: p.PreviousSettings})
	previous, rollBack := p.Previous, (*admin.Client).RollbackPolicy
	if kind == "compaction" {
		c := p.Compaction
		changes = map[string]*string{
			compactionPolicy: &c.Previous, compactionPolicy + ".config": &c.PreviousSettings,
			"strandline.compaction.rules": &c.PreviousRules,
		}
		previous, rollBack = c.Previous+c.PreviousRules, (*admin.Client).RollbackCompactionPolicy
	}
	if previous == "" { // every draw was the same policy
		return
	}
	t.write()
	t.note("rolling back the %s policy of %s", kind, t.name)
	t.change(admin.PreviewQuery{Kind: kind, Changes: changes}, func(api *admin.Client) {
		checked(rollBack(api, t.ctx, t.name))(t.world)
	})
}

// change compares the preview of q with what happens after apply.
func (t previewedTopic) change(q admin.PreviewQuery, apply func(*admin.Client)) {
	api := pick(t.draw, t.machines).admin()
	var previews [2]admin.PolicyPreview
	var before [2][]admin.Record
	for i := range int32(2) {
		previews[i], before[i] = checked(api.PreviewPolicy(t.ctx, t.name, i, q))(t.world), t.records(i)
	}
	if q.Module != nil {
		checked(api.PushPolicy(t.ctx, q.Module, "", false))(t.world)
	}
	whole := checked(api.PreviewConfigs(t.ctx, t.name, q.Changes))(t.world)
	for _, e := range whole.PolicyEffects {
		t.equal(e.NewLogStart, previews[e.Partition].Retention.NewLogStart)
	}
	for _, e := range whole.Compaction {
		alone := previews[e.Partition].Compaction.CompactionCounts
		alone.RuleReport = e.RuleReport
		t.equal(e.CompactionCounts, alone)
	}
	apply(api)
	t.sleep(time.Second) // both leaders have the settings by then
	for i, preview := range previews {
		t.note("applying the %s policy of %s/%d", q.Kind, t.name, i)
		t.must(api.Roll(t.ctx, t.name, int32(i)))
		if preview.Retention != nil {
			t.wantExpiry(*preview.Retention)
		} else {
			t.wantCompaction(*preview.Compaction, before[i])
		}
	}
}

func (t previewedTopic) records(index int32) []admin.Record {
	return checked(t.admin().Poll(t.ctx, t.name, index, admin.Poll{Strategy: "first"}))(t.world).Records
}

func (t previewedTopic) wantExpiry(preview admin.Effect) {
	t.sleep(time.Second) // for the upload
	for range 12 {
		t.must(t.admin().Retain(t.ctx, t.name, preview.Partition, true))
	}
	t.equal(checked(t.admin().Topic(t.ctx, t.name))(t.world).Detail[preview.Partition].LogStart, preview.NewLogStart)
}

func (t previewedTopic) wantCompaction(preview admin.CompactionPass, before []admin.Record) {
	_, err := t.admin().Compact(t.ctx, t.name, preview.Partition)
	after, replaced := t.records(preview.Partition), 0
	for _, r := range after {
		i := slices.IndexFunc(before, func(old admin.Record) bool { return old.Offset == r.Offset })
		if !bytes.Equal(before[i].Value, r.Value) {
			replaced++
		}
	}
	if preview.WouldFail != "" {
		t.rejected(err, preview.WouldFail)
		t.require(replaced == 0 && int64(len(before)-len(after)) <= preview.Superseded, "a failed pass changed records")
		return
	}
	t.must(err)
	t.equal([]int{len(after), len(before) - len(after), replaced},
		[]int64{preview.Kept, preview.Superseded + preview.PolicyDropped, preview.PolicyReplaced})
}
