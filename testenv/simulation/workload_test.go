package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
)

const (
	erasedPrefix = secrets.ErasedPrefix // of the keys that the compaction policy drops
	tombstoneAge = 8 * time.Second
	retention    = 20 * time.Second
)

type settings = map[string]string

// topic is a kind of topic in the workload.
type topic struct {
	name       string
	partitions int32 // 0: one
	replicas   int16 // 0: one on each node
	settings   settings
	expiry     time.Duration // the age at which the settings let records expire; 0: never
	trimmed    bool          // an operator deletes its oldest records
	switched   bool          // an operator switches it to object-first, just before a fault
	grouped    bool          // the group consumes it
	erased     bool          // an operator erases some of its keys
	newest     bool          // it needs the newest format level
}

var topics = []*topic{
	{name: "classic", partitions: 2, trimmed: true, grouped: true},
	{name: "unreplicated", replicas: 1},
	{name: "merging", trimmed: true, newest: true, settings: settings{ // in the background, while on every disk
		"segment.ms": "15000", "segment.bytes": "1000000", "strandline.upload.max.age.ms": "2000",
		"local.retention.ms": "-2",
	}},
	{name: "unflushed", settings: settings{"strandline.ack": "os"}},
	{name: "expiring", expiry: retention, grouped: true, settings: settings{
		"retention.ms": milliseconds(retention), "strandline.retention.protected.groups": groupName,
	}},
	{name: "compacted", settings: compaction("true")},
	{name: "compacted-untiered", settings: compaction("false")},
	{name: "switched", switched: true, trimmed: true},
	{name: "switched-untiered", switched: true, settings: settings{"remote.storage.enable": "false"}},
	{name: "switched-compacted", switched: true, newest: true, settings: compaction("true")},
	{name: "switched-redacted", switched: true, trimmed: true, erased: true, newest: true, settings: settings{
		"strandline.compaction.policy": secrets.PolicyName, "strandline.compaction.policy.uncompacted": "true",
		"strandline.compaction.policy.probation.ms": "0", "strandline.compaction.policy.max.percent": "100",
		"min.cleanable.dirty.ratio": "0.1",
	}},
	{name: "object-first", trimmed: true, grouped: true, settings: settings{"diskless.enable": "true"}},
	{name: "object-first-policy", replicas: 1, expiry: retention, settings: settings{
		"diskless.enable":                         "true",
		"strandline.retention.policy":             "builtin:tiered-age",
		"strandline.retention.policy.config":      `{"drop_local_ms":2000,"expire_ms":` + milliseconds(retention) + `}`,
		"strandline.retention.policy.max.percent": "100",
		"strandline.retention.policy.grace.ms":    "5000",
	}},
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func compaction(tiered string) settings {
	return settings{
		"cleanup.policy": "compact", "remote.storage.enable": tiered,
		"delete.retention.ms": milliseconds(tombstoneAge), "min.cleanable.dirty.ratio": "0.1",
		"strandline.compaction.policy":              "builtin:key-prefix",
		"strandline.compaction.policy.config":       `{"prefixes":["` + erasedPrefix + `"]}`,
		"strandline.compaction.policy.probation.ms": "0",
		"strandline.compaction.policy.max.percent":  "100",
	}
}

func (t *topic) tiered() bool    { return t.settings["remote.storage.enable"] != "false" }
func (t *topic) compacted() bool { return strings.Contains(t.settings["cleanup.policy"], "compact") }

func (t *topic) redacted() bool {
	return t.settings["strandline.compaction.policy"] == secrets.PolicyName
}
func (t *topic) cleaned() bool     { return t.compacted() || t.redacted() }
func (t *topic) objectFirst() bool { return t.settings["diskless.enable"] == "true" }
func (t *topic) protected() bool   { return t.settings["strandline.retention.protected.groups"] != "" }
func (t *topic) flushed() bool     { return t.settings["strandline.ack"] == "" }
func (t *topic) replicated() bool  { return t.replicas != 1 }

// create creates a topic whose segments roll, upload and leave the disk within seconds.
func (w *world) create(t *topic) {
	if w.single() && t.replicated() {
		t = unreplicated(t)[0]
	}
	configs := settings{
		"segment.bytes": fmt.Sprint(2048 + w.dice.below(8192)), "retention.ms": "-1", "file.delete.delay.ms": "4000",
		"local.retention.ms":           milliseconds(w.dice.between(time.Second, retention/2)),
		"strandline.upload.max.age.ms": milliseconds(w.dice.between(3*time.Second, 15*time.Second)),
	}
	if t.replicated() {
		configs["min.insync.replicas"] = pick(w.dice, []string{"1", "2"})
	}
	if t.trimmed && !w.upgraded {
		configs["strandline.undo.ms"] = milliseconds(24 * time.Hour)
	}
	maps.Copy(configs, t.settings)
	request := admin.NewTopic{
		Name: t.name, Configs: configs,
		Partitions: new(cmp.Or(t.partitions, 1)), Replication: new(cmp.Or(t.replicas, nodes)),
	}
	if _, err := w.admin().CreateTopic(w.ctx, request); err != nil {
		w.fail("create topic %s: %w", t.name, err)
	}
	for index := range *request.Partitions {
		w.partitions = append(w.partitions, newPartition(w, t, index))
	}
}

// startWorkload creates the topics and starts the clients, which run until the end.
func (w *world) startWorkload(kinds []*topic) {
	if !w.upgraded {
		if _, err := w.admin().PushPolicy(w.ctx, secrets.Policy, "", false); err != nil {
			w.fail("push a policy: %w", err)
		}
		defer w.repeat(20*time.Second, w.eraseSome)
	}
	for _, t := range kinds {
		if !t.newest || !w.upgraded {
			w.create(t)
		}
	}
	w.repeat(2*time.Second, w.mergeSome)
	w.group = &group{w: w, leaders: map[int32]string{}, stored: map[*partition]*commit{}}
	w.group.durable, w.group.beforeLoss = map[*partition]*commit{}, map[*partition]*commit{}
	for _, p := range w.partitions {
		w.repeat(time.Second, w.newProducer(p, "fast").step)
		slow := w.newProducer(p, "slow")
		slow.inZone()
		w.repeat(4*time.Second, slow.step)
		w.repeat(time.Second, w.newClient().inZone().tail(p))
		browser := w.newClient()
		w.repeat(4*time.Second, func() { browser.browse(p) })
		if p.topic.grouped {
			w.group.partitions = append(w.group.partitions, p)
		}
	}
	for range 2 {
		w.repeat(time.Second, (&member{client: w.newClient(), g: w.group}).step)
		w.repeat(2*time.Second, w.doChore)
	}
}

// chore is an administrative request that is harmless at any time. It may fail during a fault.
type chore struct {
	name    string
	applies func(*topic) bool
	do      func(*world, *partition) error
}

func always(*topic) bool { return true }

var chores = []chore{
	{"roll", always, func(w *world, p *partition) error { return w.admin().Roll(w.ctx, p.topic.name, p.index) }},
	{"copy", (*topic).tiered, func(w *world, p *partition) error {
		return w.admin().Copy(w.ctx, p.topic.name, p.index, true)
	}},
	{"retain", always, func(w *world, p *partition) error {
		return w.admin().Retain(w.ctx, p.topic.name, p.index, true)
	}},
	{"compact", (*topic).cleaned, func(w *world, p *partition) error {
		_, err := w.admin().Compact(w.ctx, p.topic.name, p.index)
		return err
	}},
	{
		"change a setting", func(t *topic) bool { return t.settings["segment.bytes"] == "" },
		func(w *world, p *partition) error {
			size := fmt.Sprint(2048 + w.dice.below(8192))
			return w.admin().AlterConfigs(w.ctx, p.topic.name, map[string]*string{"segment.bytes": &size})
		},
	},
	{"trim", func(t *topic) bool { return t.trimmed }, (*world).trim},
}

func (w *world) doChore() {
	c := pick(w.dice, chores)
	p := pick(w.dice, w.partitionsOf(c.applies))
	if c.do(w, p) == nil {
		w.saw(c.name)
	}
}

// mergeSome merges the segments of a partition. It may fail during a fault, or below the format level.
func (w *world) mergeSome() {
	p := pick(w.dice, w.partitions)
	if !p.topic.tiered() || p.topic.compacted() {
		return
	}
	if p.topic.name == "merging" {
		w.noteBackgroundMerges(p.topic)
		return
	}
	if done, err := w.admin().Merge(w.ctx, p.topic.name, p.index); err == nil && done.SegmentsWritten > 0 {
		w.saw("segments merged in " + p.topic.name)
	}
}

// noteBackgroundMerges looks for rewritten segments in a topic that nothing else rewrites.
func (w *world) noteBackgroundMerges(t *topic) {
	if w.single() {
		return
	}
	state, _ := w.database.Load().Dump(w.ctx) // a later call looks again
	for _, stored := range state.Topics {
		for _, s := range state.Segments {
			if stored.Name == t.name && s.Partition.Topic == stored.ID && s.Generation > 0 {
				w.saw("segments merged in the background")
				return
			}
		}
	}
}

func (w *world) partitionsOf(keep func(*topic) bool) (out []*partition) {
	for _, p := range w.partitions {
		if keep(p.topic) {
			out = append(out, p)
		}
	}
	return out
}

// trim usually deletes a few of the oldest records, and sometimes any number of them.
func (w *world) trim(p *partition) error {
	before := p.view()
	span := max(0, before.end-before.start)
	if !w.dice.oneIn(6) {
		span /= 8
	}
	return w.trimAsPreviewed(p, before, before.start+w.dice.below(span+1))
}

// trimAsPreviewed excuses the trash only for the offsets that the trim's preview names.
func (w *world) trimAsPreviewed(p *partition, before view, to int64) error {
	api, request := w.admin(), admin.Trim{To: new(admin.Position(to)), DryRun: true}
	preview, err := api.Trim(w.ctx, p.topic.name, p.index, request)
	if err != nil {
		return err
	}
	p.locked(func() { p.trimTo = max(p.trimTo, to) })
	request.DryRun, request.Confirm = false, true
	gap := preview.TrashGap
	request.AcceptGap = &gap
	_, err = api.Trim(w.ctx, p.topic.name, p.index, request)
	if gap.Start < gap.End {
		p.locked(func() { p.unkept = append(p.unkept, [2]int64{gap.Start, gap.End}) })
	}
	if err == nil {
		p.startsAt(before, to)
	}
	return err
}

// startSwitch begins to switch a topic to object-first.
func (w *world) startSwitch(t *topic) error {
	_, err := w.admin().Switch(w.ctx, t.name, admin.Switch{Action: admin.SwitchStart})
	return err
}
