package gateway

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// site is a node with the topic orders, whose disk and bucket outlive it.
type site struct {
	*Node
	t       *testing.T
	config  Config
	disk    *mem.FS
	objects *memory.Bucket
	api     *client.Client

	mu  sync.Mutex
	log strings.Builder
}

func newSite(t *testing.T, change ...func(*Config)) *site {
	t.Helper()
	s := &site{t: t, config: testConfig(t), disk: mem.New(), objects: memory.New()}
	s.config.DataDir = "/data"
	delete(s.config.Topics.Defaults, "segment.bytes")
	for _, f := range change {
		f(&s.config)
	}
	s.start()
	_, err := s.api.CreateTopic(t.Context(), client.NewTopic{Name: "orders"})
	s.must(err)
	return s
}

func noUploadOnStop(c *Config) { c.UploadOnStop = false }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) start() {
	s.t.Helper()
	s.Node = startNode(s.t, s.config, Deps{FS: s.disk, Bucket: s.objects, Log: hclog.New(&hclog.LoggerOptions{Output: &s.log, Mutex: &s.mu})})
	s.Broker().Settle(s.t.Context())
	s.api = adminClient(s.t, s.Node)
}

// rebuild stops the node and starts it from the bucket alone.
func (s *site) rebuild(acceptLoss bool) *rebuild.Report {
	s.t.Helper()
	stopNode(s.t, s.Node)
	s.disk = mem.New()
	rep, err := Rebuild(s.t.Context(), s.config, RebuildDeps{FS: s.disk, Bucket: s.objects, AcceptLoss: acceptLoss})
	s.must(err)
	s.start()
	return &rep
}

func (s *site) wantLogged(text string, times int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := strings.Count(s.log.String(), text); got != times {
		s.t.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, s.log.String())
	}
}

func (s *site) metric(name string) (sum float64) {
	s.t.Helper()
	families, err := s.d.Registry.Gather()
	s.must(err)
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.GetMetric() {
				sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
			return sum
		}
	}
	s.t.Fatalf("no metric %s", name)
	return 0
}

func (s *site) describe() client.Partition {
	s.t.Helper()
	topic, err := s.api.Topic(s.t.Context(), "orders")
	s.must(err)
	return topic.Detail[0]
}

const diskOnlyWarning = "exist only on local disk; keep the data directory"

func TestCleanStopUploadsActiveSegments(t *testing.T) {
	s := newSite(t)
	produce(t, s.Node, 0, 1000)
	p := s.describe()
	if p.DiskOnlyBytes < 100_000 || p.DiskOnlySeconds <= 0 || s.metric("strandline_disk_only_bytes") != float64(p.DiskOnlyBytes) || s.metric("strandline_disk_only_age_seconds") < p.DiskOnlySeconds {
		t.Errorf("the active segment is not reported as disk-only: %+v", p)
	}
	s.rebuild(false)
	s.wantLogged(diskOnlyWarning, 0)
	consume(t, s.Node, 1000)
}

func TestStopReportsRecordsThatWereNotUploaded(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Config)
		fault  memory.Fault
	}{
		"disabled": {noUploadOnStop, memory.Fault{Key: "no such key"}},
		// The test would time out if the stop waited for drain_timeout.
		"rejected": {func(c *Config) { c.DrainTimeout = time.Hour }, memory.Fault{Key: "topics/", Err: remote.ErrDenied}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, tc.change)
			produce(t, s.Node, 0, 10)
			tc.fault.Ops, tc.fault.Sticky = memory.OpPut, true
			s.objects.Add(tc.fault)
			stopNode(t, s.Node)
			s.wantLogged(diskOnlyWarning, 1)
			s.start()
			consume(t, s.Node, 10)
		})
	}
}

func TestHungUploadLeavesTimeForTheFinalSnapshot(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("waits for drain_timeout; set STRANDLINE_SOAK")
	}
	s := newSite(t, func(c *Config) { c.DrainTimeout = 20 * time.Second })
	produce(t, s.Node, 0, 10)
	open := make(chan struct{})
	close(open)
	s.objects.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Hold: make(chan struct{})})
	snapshots := s.objects.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot", Sticky: true, Hold: open})
	stopNode(t, s.Node)
	s.wantLogged(diskOnlyWarning, 1)
	if snapshots() == 0 {
		t.Error("no final snapshot was written")
	}
}

func TestObjectFirstRecordsAreNotDiskOnly(t *testing.T) {
	s := newSite(t, func(c *Config) { c.Topics.Defaults["diskless.enable"] = "true" })
	produce(t, s.Node, 0, 10)
	await.True(t, "consolidation", func() bool { return mustOwner(t, s.Node).View().LocalLogEnd == 10 })
	if p := s.describe(); p.DiskOnlyBytes != 0 {
		t.Errorf("%+v", p)
	}
	if p := s.rebuild(false).Partitions[0]; p.Segments != 0 || p.LogEnd != 10 {
		t.Errorf("want no uploaded segment and 10 records: %+v", p)
	}
}

func TestActiveSegmentIsUploadedByAge(t *testing.T) {
	s := newSite(t, func(c *Config) { c.Topics.Defaults["strandline.upload.max.age.ms"] = "1000" })
	produce(t, s.Node, 0, 10)
	await.True(t, "the upload", func() bool { return s.describe().RemoteEnd == 10 })
	if p := s.describe(); p.DiskOnlyBytes != 0 || p.DiskOnlySeconds != 0 {
		t.Errorf("%+v", p)
	}
}

func TestRecordsExpiredOnArrivalAreReported(t *testing.T) {
	s := newSite(t)
	cl, inSeconds := kafkaClient(t, s.Node), time.UnixMilli(time.Now().Unix())
	for _, at := range []time.Time{time.Now(), inSeconds, inSeconds} {
		s.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: at}).FirstErr())
	}
	if got := s.metric("strandline_records_expired_on_arrival_total"); got != 2 {
		t.Errorf("%v records were counted, want 2", got)
	}
	s.wantLogged("already past retention", 1)
}

func TestConfigWithOnlyReleasedFieldsValidates(t *testing.T) {
	d := testConfig(t)
	c := Config{
		NodeID: d.NodeID, NodeRack: d.NodeRack, DataDir: d.DataDir, Bucket: d.Bucket, S3: d.S3,
		Kafka: d.Kafka, Admin: d.Admin, Topics: d.Topics, Groups: d.Groups, Policies: d.Policies,
		DiskMinFree: d.DiskMinFree, CopyWorkers: d.CopyWorkers, BucketHedge: d.BucketHedge, Limits: d.Limits, Prices: d.Prices,
		CacheBytes: d.CacheBytes, CacheMetaBytes: d.CacheMetaBytes, CacheDiskBytes: d.CacheDiskBytes, CacheDir: d.CacheDir, SnapshotInterval: d.SnapshotInterval,
		RetentionCheck: d.RetentionCheck, DrainTimeout: d.DrainTimeout, LogLevel: d.LogLevel, LogFormat: d.LogFormat,
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
