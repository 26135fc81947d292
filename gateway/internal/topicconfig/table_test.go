package topicconfig

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/plan"
)

func settingsOf(t *testing.T, bucket bool, defaults map[string]string) *Table {
	t.Helper()
	s, err := New(bucket, defaults)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestKafkaDefaults pins names, types and defaults to those of Kafka 4.
func TestKafkaDefaults(t *testing.T) {
	want := map[string]struct {
		kind  int8
		value string
	}{
		"cleanup.policy":                  {TypeList, "delete"},
		"compression.gzip.level":          {TypeInt, "-1"},
		"compression.lz4.level":           {TypeInt, "9"},
		"compression.type":                {TypeString, "producer"},
		"compression.zstd.level":          {TypeInt, "3"},
		"delete.retention.ms":             {TypeLong, "86400000"},
		"file.delete.delay.ms":            {TypeLong, "60000"},
		"flush.messages":                  {TypeLong, "9223372036854775807"},
		"flush.ms":                        {TypeLong, "9223372036854775807"},
		"index.interval.bytes":            {TypeInt, "4096"},
		"local.retention.bytes":           {TypeLong, "-2"},
		"local.retention.ms":              {TypeLong, "-2"},
		"max.compaction.lag.ms":           {TypeLong, "9223372036854775807"},
		"max.message.bytes":               {TypeInt, "1048588"},
		"message.timestamp.after.max.ms":  {TypeLong, "3600000"},
		"message.timestamp.before.max.ms": {TypeLong, "9223372036854775807"},
		"message.timestamp.type":          {TypeString, "CreateTime"},
		"min.cleanable.dirty.ratio":       {TypeDouble, "0.5"},
		"min.compaction.lag.ms":           {TypeLong, "0"},
		"min.insync.replicas":             {TypeInt, "1"},
		"preallocate":                     {TypeBoolean, "false"},
		"remote.log.copy.disable":         {TypeBoolean, "false"},
		"remote.log.delete.on.disable":    {TypeBoolean, "false"},
		"remote.storage.enable":           {TypeBoolean, "true"},
		"retention.bytes":                 {TypeLong, "-1"},
		"retention.ms":                    {TypeLong, "604800000"},
		"segment.bytes":                   {TypeInt, "1073741824"},
		"segment.index.bytes":             {TypeInt, "10485760"},
		"segment.jitter.ms":               {TypeLong, "0"},
		"segment.ms":                      {TypeLong, "604800000"},
		"unclean.leader.election.enable":  {TypeBoolean, "false"},
		"remote.copy.lag.ms":              {TypeLong, "0"},
		"remote.copy.lag.bytes":           {TypeLong, "-1"},
		"max.decompressed.message.bytes":  {TypeInt, "2147483639"},

		"errors.deadletterqueue.group.enable": {TypeBoolean, "false"},

		"message.format.version":              {TypeString, "3.0-IV1"}, // Kafka 4 has dropped these three
		"message.downconversion.enable":       {TypeBoolean, "false"},
		"message.timestamp.difference.max.ms": {TypeLong, "9223372036854775807"},

		"leader.replication.throttled.replicas":   {TypeList, ""},
		"follower.replication.throttled.replicas": {TypeList, ""},

		"strandline.ack":               {TypeString, "fsync"},
		"strandline.flush.interval.ms": {TypeLong, "1000"},

		"strandline.max.decompressed.batch.bytes":    {TypeInt, "536870912"},
		"diskless.enable":                            {TypeBoolean, "false"},
		"strandline.switch.local.hold.bytes":         {TypeLong, "10737418240"},
		"strandline.merge":                           {TypeString, "auto"},
		"strandline.undo.ms":                         {TypeLong, "86400000"},
		"strandline.compaction.survivor":             {TypeString, "offset"},
		"strandline.compaction.rules":                {TypeString, ""},
		"strandline.value.format":                    {TypeString, "json"},
		"strandline.compaction.policy":               {TypeString, ""},
		"strandline.compaction.policy.config":        {TypeString, ""},
		"strandline.compaction.policy.shadow":        {TypeString, ""},
		"strandline.compaction.policy.shadow.config": {TypeString, ""},
		"strandline.compaction.policy.dataset":       {TypeString, ""}, "strandline.compaction.policy.shadow.dataset": {TypeString, ""},
		"strandline.compaction.policy.uncompacted": {TypeBoolean, "false"},
		"strandline.compaction.policy.max.percent": {TypeInt, "90"},
		"strandline.compaction.policy.interval.ms": {TypeLong, "86400000"}, "strandline.compaction.policy.probation.ms": {TypeLong, "900000"},
		"strandline.upload.max.age.ms":               {TypeLong, "900000"},
		"strandline.legal.hold":                      {TypeBoolean, "false"},
		"strandline.retention.policy":                {TypeString, ""},
		"strandline.retention.policy.config":         {TypeString, ""},
		"strandline.retention.policy.shadow":         {TypeString, ""},
		"strandline.retention.policy.shadow.config":  {TypeString, ""},
		"strandline.retention.policy.dataset":        {TypeString, ""},
		"strandline.retention.policy.shadow.dataset": {TypeString, ""},
		"strandline.retention.policy.grace.ms":       {TypeLong, "86400000"},
		"strandline.retention.policy.max.percent":    {TypeInt, "10"},
		"strandline.retention.policy.min.bytes":      {TypeLong, "0"},
		"strandline.retention.policy.min.ms":         {TypeLong, "0"},
		"strandline.retention.protected.groups":      {TypeList, ""},
	}
	list := TopicSettings(true)
	if len(list) != len(want) {
		t.Errorf("%d settings, want %d", len(list), len(want))
	}
	for _, s := range list {
		w, ok := want[s.Name]
		if !ok || s.Type != w.kind || s.Default != w.value {
			t.Errorf("%s: type %d default %q, want %d %q", s.Name, s.Type, s.Default, w.kind, w.value)
		}
		if s.Doc == "" || s.Valid == "" {
			t.Errorf("%s is not explained", s.Name)
		}
		if v, err := s.check(s.Default); err != nil || v != s.Default {
			t.Errorf("%s: its default %q becomes %q, %v", s.Name, s.Default, v, err)
		}
		if stored := s.apply == nil && s.Valid != s.Default; stored != s.Stored || stored != strings.Contains(s.Doc, NoEffectNote) {
			t.Errorf("%s: Stored and Doc do not match its effect: %q", s.Name, s.Doc)
		}
	}
}

func TestSettingsReachThePartition(t *testing.T) {
	got := settingsOf(t, true, map[string]string{"segment.ms": "5000"}).Config(map[string]string{
		"segment.bytes": "65536", "segment.index.bytes": "1200", "segment.jitter.ms": "300", "index.interval.bytes": "1",
		"max.message.bytes": "1000", "message.timestamp.type": "LogAppendTime",
		"message.timestamp.before.max.ms": "0", "message.timestamp.after.max.ms": "9223372036854775807",
		"strandline.ack": "interval", "strandline.flush.interval.ms": "20", "remote.storage.enable": "false",
		"strandline.legal.hold": "true", "strandline.retention.policy": digest("1"), "strandline.retention.protected.groups": "a,b", "strandline.retention.policy.shadow": digest("2"),
		"strandline.retention.policy.min.ms": "6", "strandline.retention.policy.min.bytes": "7", "strandline.retention.policy.max.percent": "8", "strandline.retention.policy.grace.ms": "9",
	})
	var want partition.Config
	want.Local.SegmentBytes, want.Local.SegmentAge = 65536, 5*time.Second
	want.Local.SegmentJitter = 300 * time.Millisecond
	want.Local.IndexBytes, want.Local.IndexInterval = 1200, 1
	want.MaxMessageBytes, want.LogAppendTime = 1000, true
	want.Compression.GzipLevel, want.Compression.LZ4Level, want.Compression.ZstdLevel = -1, 9, 3
	want.UploadAge = 15 * time.Minute
	want.SwitchHoldBytes, want.Compaction.MaxDropPercent = 10<<30, 90
	want.MaxDecompressedBytes = 512 << 20
	want.TimestampBefore, want.TimestampAfter = time.Millisecond, 0
	want.Ack, want.FlushEvery, want.Remote = partition.AckInterval, 20*time.Millisecond, false
	seven := plan.Limits{Bytes: -1, Age: 7 * 24 * time.Hour}
	want.Retention = partition.Retention{
		On: true, Total: seven, Local: seven, Delay: time.Minute, LegalHold: true, Groups: "a,b", Policy: partition.Policy{Module: digest("1"), Settings: "{}"}, Shadow: partition.Policy{Module: digest("2"), Settings: "{}"},
		Envelope: plugins.Envelope{MinAge: 6 * time.Millisecond, MinBytes: 7, Percent: 8, Grace: 9 * time.Millisecond},
	}
	want.Merging = partition.Merging{Span: 5 * time.Second, Bytes: 65536, Retention: seven.Age} // off: custom policy
	if got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	plain := settingsOf(t, true, nil).Config(nil)
	if !plain.Remote || plain.Ack != partition.AckFsync || plain.TimestampBefore != 0 || plain.TimestampAfter != time.Hour {
		t.Errorf("defaults: %+v", plain)
	}
	if settingsOf(t, false, nil).Config(nil).Remote {
		t.Error("a node without a bucket copies to it")
	}
	age := settingsOf(t, true, nil).Config(map[string]string{"segment.ms": "9223372036854775807"}).Local.SegmentAge
	if age != math.MaxInt64 {
		t.Errorf("an unlimited segment.ms became %s", age)
	}
}

// TestRetentionReachesThePartition: -2 is the total limit, -1 none, and what local
// disk holds is never said to be more than the whole (KIP-405, KIP-950).
func TestRetentionReachesThePartition(t *testing.T) {
	const none = plan.Forever
	sec := time.Second
	for name, c := range map[string]struct {
		bucket   bool
		defaults map[string]string
		set      map[string]string
		want     partition.Retention
	}{
		"unlimited retention": {true, nil, map[string]string{"retention.ms": "-1"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: none}, Delay: time.Minute,
		}},
		"all of them": {true, nil, map[string]string{
			"retention.ms": "9000", "retention.bytes": "900", "local.retention.ms": "1000", "local.retention.bytes": "100", "file.delete.delay.ms": "0",
		}, partition.Retention{Total: plan.Limits{Bytes: 900, Age: 9 * sec}, Local: plan.Limits{Bytes: 100, Age: sec}}},
		"nothing at all": {true, nil, map[string]string{"retention.ms": "0", "retention.bytes": "0"}, partition.Retention{
			Total: plan.Limits{}, Local: plan.Limits{}, Delay: time.Minute,
		}},
		"limited local retention": {true, nil, map[string]string{"retention.ms": "-1", "local.retention.ms": "0", "local.retention.bytes": "0"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{}, Delay: time.Minute,
		}},
		"wider where nothing is copied": {true, nil, map[string]string{
			"remote.storage.enable": "false", "retention.ms": "9000", "retention.bytes": "900", "local.retention.ms": "-1", "local.retention.bytes": "901",
		}, partition.Retention{Total: plan.Limits{Bytes: 900, Age: 9 * sec}, Local: plan.Limits{Bytes: 900, Age: 9 * sec}, Delay: time.Minute}},
		"defaults of the node": {true, map[string]string{"retention.ms": "5000", "local.retention.ms": "2000"}, map[string]string{"retention.bytes": "7"}, partition.Retention{
			Total: plan.Limits{Bytes: 7, Age: 5 * sec}, Local: plan.Limits{Bytes: 7, Age: 2 * sec}, Delay: time.Minute,
		}},
		"copies paused": {true, nil, map[string]string{"retention.ms": "-1", "remote.log.copy.disable": "true", "local.retention.ms": "10"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: 10 * time.Millisecond}, Delay: time.Minute, CopyPaused: true,
		}},
		"switched off": {true, nil, map[string]string{"retention.ms": "-1", "remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: none}, Delay: time.Minute, ForgetRemote: true,
		}},
		"still on": {true, nil, map[string]string{"retention.ms": "-1", "remote.log.delete.on.disable": "true"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: none}, Delay: time.Minute,
		}},
		"off by a default of the node alone": {true, map[string]string{"remote.storage.enable": "false"}, map[string]string{"retention.ms": "-1", "remote.log.delete.on.disable": "true"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: none}, Delay: time.Minute,
		}},
		"the node lost its bucket": {false, nil, map[string]string{"retention.ms": "-1", "remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: none}, Delay: time.Minute,
		}},
		"compacted": {true, nil, map[string]string{"cleanup.policy": "compact", "retention.ms": "5", "local.retention.ms": "9"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: none}, Local: plan.Limits{Bytes: none, Age: 9 * time.Millisecond}, Delay: time.Minute,
		}},
		"compacted, and deleted": {true, nil, map[string]string{"cleanup.policy": " compact,delete,compact", "retention.ms": "5"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: 5 * time.Millisecond}, Local: plan.Limits{Bytes: none, Age: 5 * time.Millisecond}, Delay: time.Minute,
		}},
		"longest": {true, nil, map[string]string{"retention.ms": "9223372036854775807", "file.delete.delay.ms": "9223372036854775807"}, partition.Retention{
			Total: plan.Limits{Bytes: none, Age: math.MaxInt64}, Local: plan.Limits{Bytes: none, Age: math.MaxInt64}, Delay: math.MaxInt64,
		}},
	} {
		c.want.On, c.want.Envelope = true, plugins.DefaultEnvelope()
		if got := settingsOf(t, c.bucket, c.defaults).Config(c.set).Retention; got != c.want {
			t.Errorf("%s:\n got %+v\nwant %+v", name, got, c.want)
		}
	}
}

// TestCompactedTopicBesideADefaultPolicy: the node's default retention policy does not apply to a
// compacted topic, even if the default was added later.
func TestCompactedTopicBesideADefaultPolicy(t *testing.T) {
	s := settingsOf(t, true, map[string]string{PolicyModule: "builtin:tiered-age"})
	set, err := s.Check("create topic", "t", map[string]string{"cleanup.policy": "compact"})
	if err != nil {
		t.Error(err)
	}
	if p := s.policyOf(set); p != (partition.Policy{}) {
		t.Errorf("%+v decides what expires", p)
	}
	if p := s.policyOf(nil); p.Module != "builtin:tiered-age" {
		t.Errorf("%+v decides about other topics", p)
	}
}

func TestBadSettingsAreRejectedWithAReason(t *testing.T) {
	with := settingsOf(t, true, nil)
	without := settingsOf(t, false, nil)
	for name, c := range map[string]struct {
		s    *Table
		set  map[string]string
		want string
	}{
		"unknown":       {with, map[string]string{"retention.mss": "1"}, `did you mean "retention.ms"?`},
		"unknown, ours": {with, map[string]string{"strandline.acks": "os"}, `did you mean "strandline.ack"?`},
		"unknown, far":  {with, map[string]string{"zzz": "1"}, `unknown setting "zzz"`},
		"clean up how":  {with, map[string]string{"cleanup.policy": "delete,compress"}, "(use delete or compact): compress"},
		"policy, compact": {with, map[string]string{
			"cleanup.policy": "compact",
			PolicyModule:     "sha256:" + strings.Repeat("0", 64),
		}, "use compact,delete"},
		"unknown codec":             {with, map[string]string{"compression.type": "brotli"}, "choose one of"},
		"two replicas":              {with, map[string]string{"min.insync.replicas": "2"}, "a single node has only one replica"},
		"no bucket":                 {without, map[string]string{"remote.storage.enable": "true"}, "needs an object store"},
		"not a number":              {with, map[string]string{"segment.bytes": "1MiB"}, "not a whole number of bytes"},
		"below":                     {with, map[string]string{"segment.bytes": "13"}, "must be from 14 to 2147483647"},
		"no message":                {with, map[string]string{"max.message.bytes": "-1"}, "must be from 0 to 2147483647"},
		"above":                     {with, map[string]string{"segment.bytes": "2147483648"}, "must be from 14 to 2147483647"},
		"overflow":                  {with, map[string]string{"retention.ms": "9223372036854775808"}, "not a whole number"},
		"below -1":                  {with, map[string]string{"retention.ms": "-2"}, "must be at least -1"},
		"not a boolean":             {with, map[string]string{"preallocate": "1"}, "neither true nor false"},
		"not a choice":              {with, map[string]string{"message.timestamp.type": "createTime"}, "choose one of CreateTime, LogAppendTime"},
		"ack":                       {with, map[string]string{"strandline.ack": "all"}, "choose one of fsync, interval, os"},
		"ratio":                     {with, map[string]string{"min.cleanable.dirty.ratio": "1.1"}, "not a number from 0 to 1"},
		"format":                    {with, map[string]string{"message.format.version": "0.10.2"}, "use 0.11 or later"},
		"no format":                 {with, map[string]string{"message.format.version": "latest"}, "use 0.11 or later"},
		"former bounds":             {with, map[string]string{"message.timestamp.difference.max.ms": "5"}, "set message.timestamp.before.max.ms and"},
		"late copies":               {with, map[string]string{"remote.copy.lag.ms": "5"}, "uploaded at once"},
		"share groups":              {with, map[string]string{"errors.deadletterqueue.group.enable": "true"}, "share groups are not supported"},
		"record size":               {with, map[string]string{"max.decompressed.message.bytes": "5"}, "max.message.bytes limits a batch"},
		"not a ratio":               {with, map[string]string{"min.cleanable.dirty.ratio": "NaN"}, "not a number from 0 to 1"},
		"local above all":           {with, map[string]string{"retention.ms": "10", "local.retention.ms": "11"}, "local.retention.ms=11 exceeds retention.ms=10"},
		"unlimited local retention": {with, map[string]string{"local.retention.ms": "-1"}, "local.retention.ms=-1 exceeds retention.ms"},
		"local bytes":               {with, map[string]string{"retention.bytes": "10", "local.retention.bytes": "11"}, "exceeds retention.bytes=10"},
		"lags":                      {with, map[string]string{"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "8"}, "is more than max.compaction.lag.ms=8"},
	} {
		_, err := c.s.Check("create topic", "t", c.set)
		if tiers.KindOf(err) != tiers.InvalidConfig || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want ...%s...", name, err, c.want)
		}
	}
}

func TestDefaultLocalRetentionIsCappedByTheTopic(t *testing.T) {
	s := settingsOf(t, true, map[string]string{"local.retention.ms": "86400000", "local.retention.bytes": "1000"})
	set, err := s.Check("create topic", "t", map[string]string{"retention.ms": "3600000", "retention.bytes": "10"})
	if local := s.Config(set).Retention.Local; err != nil || local.Age != time.Hour || local.Bytes != 10 {
		t.Errorf("the local limits are %+v: %v", local, err)
	}
}

func TestValuesAreStoredInOneForm(t *testing.T) {
	got, err := settingsOf(t, true, nil).Check("create topic", "t", map[string]string{
		"preallocate": " TRUE", "segment.bytes": "+0100 ", "min.cleanable.dirty.ratio": "0.50", "leader.replication.throttled.replicas": " a, ,b ",
	})
	want := map[string]string{"preallocate": "true", "segment.bytes": "100", "min.cleanable.dirty.ratio": "0.5", "leader.replication.throttled.replicas": "a,b"}
	if err != nil {
		t.Fatal(err)
	}
	for k, w := range want {
		if got[k] != w {
			t.Errorf("%s is stored as %q, want %q", k, got[k], w)
		}
	}
}

func TestAlterFollowsKafka(t *testing.T) {
	const throttled = "leader.replication.throttled.replicas"
	s := settingsOf(t, true, map[string]string{"segment.ms": "7000"})
	for name, c := range map[string]struct {
		before  map[string]string
		ops     []ConfigOp
		replace bool
		want    map[string]string
		kind    tiers.Kind // Other: it is accepted
	}{
		"set":              {map[string]string{"segment.ms": "1"}, []ConfigOp{{"segment.bytes", OpSet, new("100")}}, false, map[string]string{"segment.ms": "1", "segment.bytes": "100"}, 0},
		"set again":        {map[string]string{"segment.ms": "1"}, []ConfigOp{{"segment.ms", OpSet, new("2")}}, false, map[string]string{"segment.ms": "2"}, 0},
		"delete":           {map[string]string{"segment.ms": "1"}, []ConfigOp{{"segment.ms", OpDelete, nil}}, false, map[string]string{}, 0},
		"delete nothing":   {map[string]string{}, []ConfigOp{{"segment.ms", OpDelete, nil}}, false, map[string]string{}, 0},
		"replace":          {map[string]string{"segment.ms": "1"}, []ConfigOp{{"segment.bytes", OpSet, new("100")}}, true, map[string]string{"segment.bytes": "100"}, 0},
		"replace by none":  {map[string]string{"segment.ms": "1"}, nil, true, map[string]string{}, 0},
		"append":           {map[string]string{throttled: "a"}, []ConfigOp{{throttled, OpAppend, new("b,c")}}, false, map[string]string{throttled: "a,b,c"}, 0},
		"append a double":  {map[string]string{throttled: "a,b"}, []ConfigOp{{throttled, OpAppend, new("a")}}, false, map[string]string{throttled: "b,a"}, 0},
		"append to none":   {map[string]string{}, []ConfigOp{{throttled, OpAppend, new("a")}}, false, map[string]string{throttled: "a"}, 0},
		"append default":   {map[string]string{}, []ConfigOp{{"cleanup.policy", OpAppend, new("delete")}}, false, map[string]string{"cleanup.policy": "delete"}, 0},
		"subtract":         {map[string]string{throttled: "a,b,c"}, []ConfigOp{{throttled, OpSubtract, new("c,a")}}, false, map[string]string{throttled: "b"}, 0},
		"append number":    {map[string]string{}, []ConfigOp{{"segment.ms", OpAppend, new("1")}}, false, nil, tiers.InvalidConfig},
		"append compact":   {map[string]string{}, []ConfigOp{{"cleanup.policy", OpAppend, new("compact")}}, false, map[string]string{"cleanup.policy": "delete,compact"}, 0},
		"no value":         {map[string]string{}, []ConfigOp{{"segment.ms", OpSet, nil}}, false, nil, tiers.InvalidRequest},
		"append no value":  {map[string]string{}, []ConfigOp{{throttled, OpAppend, nil}}, false, nil, tiers.InvalidRequest},
		"unknown op":       {map[string]string{}, []ConfigOp{{"segment.ms", 4, new("1")}}, false, nil, tiers.InvalidRequest},
		"named twice":      {map[string]string{}, []ConfigOp{{"segment.ms", OpSet, new("1")}, {"segment.ms", OpDelete, nil}}, false, nil, tiers.InvalidRequest},
		"unknown":          {map[string]string{}, []ConfigOp{{"segment.mss", OpSet, new("1")}}, false, nil, tiers.InvalidConfig},
		"delete unknown":   {map[string]string{}, []ConfigOp{{"segment.mss", OpDelete, nil}}, false, nil, tiers.InvalidConfig},
		"bad together":     {map[string]string{"retention.ms": "10"}, []ConfigOp{{"local.retention.ms", OpSet, new("11")}}, false, nil, tiers.InvalidConfig},
		"remote on":        {map[string]string{"remote.storage.enable": "false"}, []ConfigOp{{"remote.storage.enable", OpSet, new("true")}}, false, map[string]string{"remote.storage.enable": "true"}, 0},
		"remote by delete": {map[string]string{"remote.storage.enable": "false"}, []ConfigOp{{"remote.storage.enable", OpDelete, nil}}, false, map[string]string{}, 0},
	} {
		got, err := s.Alter("alter configs", control.Topic{Name: "t", Configs: c.before}, c.ops, c.replace)
		if (err != nil) != (c.kind != tiers.Other) || tiers.KindOf(err) != c.kind {
			t.Errorf("%s: got error %v, want kind %v", name, err, c.kind)
			continue
		}
		if err == nil && !equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestSettingsOfCommonTools: what they set on the topics that they make, or bring from
// an older Kafka, is taken. Topics that must be compacted are the exception: Connect's
// own, Schema Registry's, and the changelogs of Kafka Streams.
func TestSettingsOfCommonTools(t *testing.T) {
	for tool, set := range map[string]map[string]string{
		"Kafka Streams, repartition": {"cleanup.policy": "delete", "segment.bytes": "52428800", "retention.ms": "-1", "message.timestamp.type": "CreateTime"},
		"Debezium, schema history":   {"cleanup.policy": "delete", "retention.ms": "9223372036854775807", "retention.bytes": "-1"},
		"a topic of Kafka 2": {
			"message.format.version": "2.8-IV1", "message.downconversion.enable": "true", "message.timestamp.difference.max.ms": "9223372036854775807",
			"compression.type": "producer", "flush.ms": "1000", "max.message.bytes": "1000012", "segment.index.bytes": "10485760",
		},
		"Kafka 4.4, all defaults": {"remote.copy.lag.ms": "0", "remote.copy.lag.bytes": "-1", "max.decompressed.message.bytes": "2147483639", "errors.deadletterqueue.group.enable": "false"},
	} {
		got, err := settingsOf(t, true, nil).Check("create topic", "t", set)
		if err != nil || !equal(got, set) {
			t.Errorf("%s: %v, %v", tool, got, err)
		}
	}
}

func equal(a, b map[string]string) bool {
	if len(a) != len(b) {
		return false
	}
	for k, v := range a {
		if w, ok := b[k]; !ok || v != w {
			return false
		}
	}
	return true
}

// TestSwitchingOffIsAChoice between keeping and deleting the remote segments. A request that
// chooses neither is rejected.
func TestSwitchingOffIsAChoice(t *testing.T) {
	s := settingsOf(t, true, nil)
	const enable, clearRollback, pause = "remote.storage.enable", "remote.log.delete.on.disable", "remote.log.copy.disable"
	off := ConfigOp{enable, OpSet, new("false")}
	for name, c := range map[string]struct {
		before map[string]string
		ops    []ConfigOp
		ok     bool
	}{
		"on by default":              {map[string]string{}, []ConfigOp{off}, false},
		"on":                         {map[string]string{enable: "true"}, []ConfigOp{off}, false},
		"paused, then off":           {map[string]string{pause: "true"}, []ConfigOp{off}, false},
		"pausing":                    {map[string]string{}, []ConfigOp{{pause, OpSet, new("true")}}, true},
		"pausing with local limits":  {map[string]string{"local.retention.ms": "1"}, []ConfigOp{{pause, OpSet, new("true")}}, true},
		"deleting":                   {map[string]string{}, []ConfigOp{off, {clearRollback, OpSet, new("true")}}, true},
		"deleting, said before":      {map[string]string{clearRollback: "true"}, []ConfigOp{off}, true},
		"deleting, taken back":       {map[string]string{clearRollback: "true"}, []ConfigOp{off, {clearRollback, OpDelete, nil}}, false},
		"off already":                {map[string]string{enable: "false"}, []ConfigOp{{clearRollback, OpSet, new("false")}}, true},
		"off, and whatever was said": {map[string]string{enable: "false", clearRollback: "true"}, []ConfigOp{{clearRollback, OpDelete, nil}}, true},
	} {
		_, err := s.Alter("alter configs", control.Topic{Name: "t", Configs: c.before}, c.ops, false)
		if (err == nil) != c.ok || err != nil && (tiers.KindOf(err) != tiers.InvalidConfig || !errors.Is(err, ErrSwitchOff)) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	// On a node whose default is off, removing the setting also disables remote storage. That
	// deletes nothing: only the topic's own setting can request a deletion.
	s = settingsOf(t, true, map[string]string{enable: "false"})
	for _, before := range []map[string]string{{enable: "true"}, {enable: "true", clearRollback: "true"}} {
		_, err := s.Alter("alter configs", control.Topic{Name: "t", Configs: before}, []ConfigOp{{enable, OpDelete, nil}},
			false)
		if !errors.Is(err, ErrSwitchOff) {
			t.Errorf("dropping the setting: got %v", err)
		}
	}
}

func TestDescribeReportsSourcesAndSynonyms(t *testing.T) {
	s := settingsOf(t, true, map[string]string{"segment.bytes": "1000"})
	entries := map[string]ConfigEntry{}
	for _, e := range s.Describe(map[string]string{"segment.bytes": "2000", "retention.ms": "5"}) {
		entries[e.Name] = e
	}
	check := func(name, want string, source int8, synonyms ...ConfigSynonym) {
		t.Helper()
		e := entries[name]
		if e.Value != want || e.Source != source || e.ReadOnly || e.Sensitive || len(e.Synonyms) != len(synonyms) {
			t.Errorf("%s: %+v", name, e)
			return
		}
		for i, w := range synonyms {
			if e.Synonyms[i] != w {
				t.Errorf("%s: synonym %d is %+v, want %+v", name, i, e.Synonyms[i], w)
			}
		}
	}
	check("segment.bytes", "2000", SourceTopic,
		ConfigSynonym{"segment.bytes", "2000", SourceTopic}, ConfigSynonym{"log.segment.bytes", "1000", SourceStatic}, ConfigSynonym{"log.segment.bytes", "1073741824", SourceDefault})
	check("retention.ms", "5", SourceTopic, ConfigSynonym{"retention.ms", "5", SourceTopic}, ConfigSynonym{"log.retention.ms", week, SourceDefault})
	check("strandline.ack", "fsync", SourceDefault, ConfigSynonym{"strandline.ack", "fsync", SourceDefault})
	if len(entries) != len(s.list) {
		t.Errorf("%d of %d settings are described", len(entries), len(s.list))
	}
}

func TestNodeDefaultsAreChecked(t *testing.T) {
	if _, err := New(false, map[string]string{"remote.storage.enable": "true"}); tiers.KindOf(err) != tiers.InvalidConfig {
		t.Errorf("got %v", err)
	}
	if _, err := New(true, map[string]string{"remote.storage.enable": "true", "segment.bytes": "16384"}); err != nil {
		t.Error(err)
	}
}

func TestClosest(t *testing.T) {
	known := []string{"segment.bytes", "segment.ms", "retention.ms"}
	for word, want := range map[string]string{"segment.byte": "segment.bytes", "segmet.ms": "segment.ms", "x": "", "retention.minutes": "retention.ms", "": ""} {
		if got := Closest(word, known); got != want {
			t.Errorf("%q: got %q, want %q", word, got, want)
		}
	}
}

func TestTopicFromAClusterAcceptsOtherChanges(t *testing.T) {
	s, _ := New(true, nil)
	topic := control.Topic{Configs: map[string]string{minInSync: "2"}}
	next, err := s.Alter("alter configs", topic, []ConfigOp{{"retention.ms", OpSet, new("5")}}, false)
	if err != nil || next[minInSync] != "2" {
		t.Errorf("%v, %v", next, err)
	}
	if _, err := s.Alter("alter configs", topic, []ConfigOp{{minInSync, OpSet, new("3")}}, false); err == nil {
		t.Error("a single node accepted a new value above 1")
	}
}

func wantKind(t *testing.T, what string, err error, want tiers.Kind, words ...string) {
	t.Helper()
	if err == nil || tiers.KindOf(err) != want {
		t.Errorf("%s: got %v, want %v", what, err, want)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: %q does not contain %q", what, err, w)
		}
	}
}

func digest(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
