package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote"
)

// all are n times the same duration.
func all(d time.Duration) []time.Duration { return []time.Duration{d, d, d, d} }

func TestEvaluations(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)
	claim := &control.ClaimRecord{Cluster: "c", Generation: 3, Node: 1, At: at}
	for _, c := range []struct {
		name     string
		check    Check
		want     Status
		wantText string // part of Found or Advice
	}{
		{"clock: fine", evaluateClock(at, time.Second, time.Second+200*time.Millisecond, true), OK, "2026-05-04"},
		{"clock: before its time", evaluateClock(time.Unix(90, 0), time.Second, time.Second, true), Failed, "set this machine"},
		{"clock: after it", evaluateClock(at.AddDate(100, 0, 0), time.Second, time.Second, true), Failed, "set this machine"},
		{"clock: set forward", evaluateClock(at, time.Second, time.Hour, true), Warn, "stepped by 59m59s"},
		{"clock: set back", evaluateClock(at, time.Second, -time.Second, true), Warn, "stepped by -2s"},
		{"clock: not synchronized", evaluateClock(at, time.Second, time.Second, false), Warn, "chrony"},

		{"skew: the same", evaluateSkew(at, at.Truncate(time.Second), at.Add(time.Millisecond)), OK, "agrees"},
		{"skew: within a second of the write", evaluateSkew(at.Add(900*time.Millisecond), at, at.Add(950*time.Millisecond)), OK, "agrees"},
		{"skew: ahead", evaluateSkew(at, at.Add(10*time.Second), at.Add(time.Second)), Warn, "9s ahead"},
		{"skew: behind", evaluateSkew(at, at.Add(-10*time.Second), at.Add(time.Second)), Warn, "9s behind"},
		{"skew: far", evaluateSkew(at, at.Add(time.Hour), at), Failed, "ahead"},
		{"skew: not reported", evaluateSkew(at, time.Time{}, at), Skipped, "does not report"},

		{"files: enough", evaluateFiles(18_000, 10_000), OK, ""},
		{"files: not for all connections", evaluateFiles(17_999, 10_000), Warn, "kafka.max_connections"},
		{"files: not for segments", evaluateFiles(7_999, 10), Failed, "ulimit"},

		{"memory: unknown", evaluateMemory(0, "", 1<<30), Skipped, "1.0 GiB"},
		{"memory: enough", evaluateMemory(4<<30, "of this machine", 1<<30), OK, "4.0 GiB"},
		{"memory: tight", evaluateMemory(1<<30, "cgroup limit", 1<<30-1<<20), Warn, "page cache"},
		{"memory: too little", evaluateMemory(1<<30-1, "cgroup limit", 1<<30), Failed, "run out of memory"},

		{"file system: local", evaluateFileSystem("xfs"), OK, "xfs"},
		{"file system: unknown", evaluateFileSystem(""), Skipped, ""},
		{"file system: nfs", evaluateFileSystem("nfs"), Warn, "local disk"},
		{"file system: tmpfs", evaluateFileSystem("tmpfs"), Warn, "reboot"},
		{"file system: overlay", evaluateFileSystem("overlay"), Warn, "volume"},
		{"file system: fuse", evaluateFileSystem("fuse"), Warn, "fsync"},

		{"space: enough", evaluateSpace(50<<30, 100<<30), OK, "50.0 GiB"},
		{"space: a small part", evaluateSpace(50<<30, 1000<<30), Warn, "retention"},
		{"space: little", evaluateSpace(1<<30, 2<<30), Warn, "retention"},
		{"space: a small cache", evaluateSpace(36<<20, 160<<20), Warn, "retention"},
		{"space: none", evaluateSpace(1<<20, 100<<30), Failed, "free disk space"},
		{"inodes: enough", evaluateInodes(lowInodes), OK, ""},
		{"inodes: few", evaluateInodes(lowInodes - 1), Warn, "segment.bytes"},

		{"cache: fits", evaluateCacheDisk(100<<30, 10<<30, true), OK, "10.0 GiB"},
		{"cache: leaves little", evaluateCacheDisk(12<<30, 10<<30, true), Warn, "cache.dir"},
		{"cache: leaves little of its own disk", evaluateCacheDisk(12<<30, 10<<30, false), OK, ""},
		{"cache: too large", evaluateCacheDisk(9<<30, 10<<30, false), Warn, "cache.disk_bytes"},

		{"sync: fast", evaluateSyncs(all(200*time.Microsecond), all(400*time.Microsecond)), OK, "200µs"},
		{"sync: a lie", evaluateSyncs(all(2*time.Microsecond), all(9*time.Microsecond)), Warn, "power failure"},
		{"sync: slow", evaluateSyncs(all(9*time.Millisecond), all(21*time.Millisecond)), Warn, "produce latency"},
		{"sync: very slow", evaluateSyncs(all(50*time.Millisecond), all(101*time.Millisecond)), Warn, "dedicated disk"},

		{"latency: fine", evaluateLatency(map[string][]time.Duration{"put": all(20 * time.Millisecond)}), OK, "PUT p50 20ms"},
		{"latency: slow", evaluateLatency(map[string][]time.Duration{"list": all(2 * time.Second)}), Warn, "closer"},
		{"throughput: fine", evaluateThroughput(100<<20, 50<<20), OK, "100.0 MiB/s"},
		{"throughput: slow", evaluateThroughput(100<<20, 1<<20), Warn, "keep up"},

		{"claim: a new bucket", evaluateStanding(gateway.Standing{New: true}, "/d", false), OK, "no cluster"},
		{
			"claim: the bucket is another one", evaluateStanding(gateway.Standing{Used: true}, "/d", false),
			Failed, "recover --backup",
		},
		{"claim: ours", evaluateStanding(gateway.Standing{Claim: claim, Known: true}, "/d", false), OK, "is held"},
		{"claim: ours, running", evaluateStanding(gateway.Standing{Claim: claim, Known: true}, "/d", true), OK, "the node that runs"},
		{
			"claim: the disk is new", evaluateStanding(gateway.Standing{Claim: claim, New: true}, "/d", false),
			Failed, "recover --bucket URL --data-dir /d",
		},
		{"claim: another's", evaluateStanding(gateway.Standing{Claim: claim}, "/d", false), Failed, "--take-over"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if c.check.Status != c.want || !strings.Contains(c.check.Found+c.check.Advice, c.wantText) {
				t.Errorf("%+v, want %s with %q", c.check, c.want, c.wantText)
			}
			if bad := c.check.Status == Warn || c.check.Status == Failed; bad != (c.check.Advice != "") {
				t.Errorf("%+v: what is wrong, and only that, comes with advice", c.check)
			}
		})
	}
}

func TestEvaluateSettings(t *testing.T) {
	t.Parallel()
	none := map[string]error{}
	for name, c := range map[string]struct {
		s        remote.Settings
		want     Status
		wantText string
	}{
		"nothing set": {remote.Settings{Prefix: "main/", Unread: none}, OK, "versioning off"},
		"expires the prefix": {
			remote.Settings{Prefix: "main/", Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Prefix: "ma", Expires: true, ExpireDays: 9}}, Unread: none},
			Failed, `"r" deletes objects`,
		},
		"expires a part of the prefix": {
			remote.Settings{Prefix: "main/", Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Prefix: "main/topics/", Expires: true}}, Unread: none},
			Failed, `"r" deletes objects`,
		},
		"expires the whole bucket": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Expires: true}}, Unread: none}, Failed, `"r" deletes objects`,
		},
		"expires a neighbour": {
			remote.Settings{Prefix: "main/", Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Prefix: "logs/", Expires: true}}, Unread: none}, OK, "1 lifecycle rule,",
		},
		"off": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Expires: true}}, Unread: none}, OK, "",
		},
		"archives": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Moves: []string{"STANDARD_IA", "GLACIER"}}}, Unread: none}, Failed, "GLACIER",
		},
		"moves to where it can be read": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Moves: []string{"STANDARD_IA", "GLACIER_IR"}}}, Unread: none}, OK, "",
		},
		"drops uploads early": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, AbortAfter: 24 * time.Hour}}, Unread: none}, Warn, "two days",
		},
		"drops uploads in time": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, AbortAfter: 48 * time.Hour}}, Unread: none}, OK, "",
		},
		"locks versions": {remote.Settings{Lock: &remote.ObjectLock{Mode: "COMPLIANCE", Years: 7}}, Warn, "7-year"},
		"keeps versions": {remote.Settings{Versioning: "Enabled", Unread: none}, Warn, "billed"},
		"keeps versions for a while": {
			remote.Settings{Versioning: "Enabled", Rules: []remote.LifecycleRule{{Enabled: true, OldVersions: true}}, Unread: none}, OK, "versioning enabled",
		},
		"keeps versions, rules unknown": {
			remote.Settings{Versioning: "Enabled", Unread: map[string]error{"lifecycle": remote.ErrDenied}},
			Skipped, "lifecycle settings cannot be read: access denied",
		},
		"Object Lock unknown": {
			remote.Settings{Versioning: "Suspended", Unread: map[string]error{"Object Lock": remote.ErrDenied}},
			Skipped, "Object Lock settings cannot be read",
		},
		"an unknown action": {
			remote.Settings{Rules: []remote.LifecycleRule{{ID: "#1", Enabled: true, Unknown: []string{"Shred"}}}},
			Warn, `"#1" has elements with an unknown effect (Shred)`,
		},
		"a failure stays one": {
			remote.Settings{Versioning: "Enabled", Rules: []remote.LifecycleRule{{ID: "r", Enabled: true, Expires: true}}, Unread: none}, Failed, "versioning is enabled",
		},
		"no lifecycle, as of versitygw": {
			remote.Settings{Unread: map[string]error{"lifecycle": fmt.Errorf("x: %w", errors.ErrUnsupported)}}, OK, "the store does not support lifecycle settings",
		},
		"nothing can be read": {
			remote.Settings{Unread: map[string]error{"lifecycle": remote.ErrDenied, "versioning": errors.ErrUnsupported}}, Skipped, "does not support versioning",
		},
	} {
		got := evaluateSettings(c.s)
		if got.Status != c.want || !strings.Contains(got.Found+got.Advice, c.wantText) {
			t.Errorf("%s: %+v, want %s with %q", name, got, c.want, c.wantText)
		}
	}
}

func TestUnreachable(t *testing.T) {
	t.Parallel()
	for wantText, err := range map[string]error{
		"create the bucket":     fmt.Errorf("x: %w", remote.ErrNoBucket),
		"check the credentials": fmt.Errorf("x: %w", remote.ErrDenied),
		"check the endpoint":    fmt.Errorf("x: %w", remote.ErrUnavailable),
		"set region":            fmt.Errorf("%w: the request was made for the wrong region: x", remote.ErrDenied),
		"AWS_ACCESS_KEY_ID":     fmt.Errorf("%w: NoCredentials: x", remote.ErrDenied),
		"set this machine's":    fmt.Errorf("%w: RequestTimeTooSkewed", remote.ErrDenied),
		"check the bucket URL":  errors.New("something else"),
		"throttling":            remote.ErrThrottled,
		"timed out":             fmt.Errorf("%w", errDeadline()),
	} {
		if c := unreachable("bucket", "s3://b", err); !strings.Contains(c.Advice, wantText) {
			t.Errorf("%v: %+v", err, c)
		}
	}
}

func TestQuantile(t *testing.T) {
	t.Parallel()
	if q := quantile(nil, 50); q != 0 {
		t.Error(q)
	}
	var ds []time.Duration
	for i := 100; i > 0; i-- {
		ds = append(ds, time.Duration(i))
	}
	for q, want := range map[int]time.Duration{1: 1, 50: 50, 99: 99, 100: 100} {
		if got := quantile(ds, q); got != want {
			t.Errorf("p%d of 1..100 is %d", q, got)
		}
	}
	if got := quantile(ds[:1], 99); got != 100 {
		t.Error(got)
	}
}

func TestTaggedAndIntelligentTieringRules(t *testing.T) {
	for want, rule := range map[Status]remote.LifecycleRule{
		OK:     {Enabled: true, Expires: true, Filtered: true, Tagged: true},
		Failed: {Enabled: true, Expires: true, Filtered: true},
		Warn:   {Enabled: true, Moves: []string{"INTELLIGENT_TIERING"}},
	} {
		if c := evaluateSettings(remote.Settings{Rules: []remote.LifecycleRule{rule}}); c.Status != want {
			t.Errorf("%+v: %+v, want %s", rule, c, want)
		}
	}
}

func TestRulesMustExpireEveryOldVersionOfRecords(t *testing.T) {
	under := func(prefix string) remote.LifecycleRule {
		return remote.LifecycleRule{Enabled: true, OldVersions: true, Prefix: prefix}
	}
	for _, c := range []struct {
		rules []remote.LifecycleRule
		kept  string
	}{
		{[]remote.LifecycleRule{under("p/")}, ""},
		{[]remote.LifecycleRule{under("p/wal/"), under("p/topics")}, ""},
		{[]remote.LifecycleRule{under("p/wal/")}, "p/topics/"},
		{[]remote.LifecycleRule{under("p/topics/"), under("p/wal/commit/")}, "p/wal/"},
		{[]remote.LifecycleRule{{Enabled: true, OldVersions: true, KeepsVersions: true}}, "p/topics/ and p/wal/"},
	} {
		got := evaluateSettings(remote.Settings{Prefix: "p/", Versioning: "Enabled", Rules: c.rules})
		_, kept, _ := strings.Cut(got.Found, "old versions under ")
		if kept != c.kept || (got.Status == Warn) != (c.kept != "") {
			t.Errorf("%+v: %+v", c.rules, got)
		}
	}
}
