package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

const (
	bucketTime  = 2 * time.Minute // for all checks of the bucket together
	cleanUpTime = 30 * time.Second

	smallObject = 4 << 10
	smallCount  = 20
	largeObject = 16 << 20
)

// bucketChecks checks the bucket and then removes its test objects.
func (e *checker) bucketChecks(ctx context.Context) []Check {
	if done := e.openBucket(ctx); done != nil {
		if e.c.Bucket == "" || e.c.Bucket == "memory:" {
			return done
		}
		return skipRemaining(done)
	}
	if e.given == nil {
		defer func(b remote.Bucket) { _ = b.Close() }(e.bucket) // only closes idle connections
	}
	r := &recorder{Bucket: e.bucket, directories: map[string]bool{}}
	e.bucket = r
	defer e.removeDirectories(r)
	ctx, cancel := context.WithTimeout(ctx, bucketTime)
	defer cancel()
	began := time.Now()
	if err := e.reach(ctx); err != nil {
		if errors.Is(err, remote.ErrNoBucket) && e.c.CreateBucket && !e.usedBucket() {
			return skipRemaining([]Check{ok("bucket", "%s does not exist yet: the first start creates it", e.bucket)})
		}
		c := unreachable("bucket", e.bucket.String(), err)
		if errors.Is(err, remote.ErrNoBucket) && e.usedBucket() {
			c = c.fail("this data directory has already used a bucket, so --create-bucket does not replace it: " +
				control.LostBucketAdvice)
		}
		return skipRemaining([]Check{c})
	}
	first := ok("bucket", "%s responded in %s", e.bucket, round(time.Since(began)))
	if !e.bucket.Caps().StoresCRC32C {
		first.Found += "; the store keeps no whole-object checksums (checksum=md5 in the bucket URL)"
	}
	promises, passed := e.selfTest(ctx, r)
	checks := []Check{first, promises}
	if passed {
		checks = append(checks, e.probes(ctx)...)
		checks = append(checks, e.races(ctx, r.Bucket)) // the recorder is not safe for concurrent use
	} else {
		checks = append(checks, skipped(probeNames())...)
	}
	return append(append(checks, e.claim(ctx), e.settings(ctx)), costChecks(e.c)...)
}

// probeNames returns the names of the checks that need a bucket that has passed the self-test.
func probeNames() []string {
	return []string{"bucket.latency", "bucket.clock", "bucket.throughput", "bucket.races"}
}

// afterBucket lists the checks that need a reachable bucket.
func afterBucket() []string {
	return append(append([]string{"bucket.promises"}, probeNames()...), "bucket.claim", "bucket.settings")
}

// skipRemaining marks the checks that need a bucket as skipped.
func skipRemaining(checks []Check) []Check { return append(checks, skipped(afterBucket())...) }

func skipped(names []string) []Check {
	var out []Check
	for _, name := range names {
		out = append(out, skip(name, "skipped: see the bucket check above"))
	}
	return out
}

// recorder notes the directories that objects are written to.
type recorder struct {
	remote.Bucket
	directories map[string]bool
}

func (r *recorder) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	r.directories[path.Dir(key)] = true
	return r.Bucket.Put(ctx, key, body, o)
}

// Settings implements remote.SettingsReader if the wrapped bucket does.
func (r *recorder) Settings(ctx context.Context) (remote.Settings, error) {
	if s, ok := r.Bucket.(remote.SettingsReader); ok {
		return s.Settings(ctx)
	}
	return remote.Settings{}, errors.ErrUnsupported
}

// removeDirectories removes the empty directories that test objects leave in a directory bucket.
func (e *checker) removeDirectories(r *recorder) {
	root, isDir := strings.CutPrefix(r.String(), "dir:")
	if !isDir {
		return
	}
	for directory := range r.directories {
		_ = e.fs.Remove(path.Join(root, "objects", directory))
	}
}

// openBucket opens the bucket, or returns the checks that explain why it did not.
func (e *checker) openBucket(ctx context.Context) []Check {
	if e.bucket = e.given; e.bucket != nil {
		return nil
	}
	c := ok("bucket", "no bucket is configured")
	directory, isDir := strings.CutPrefix(e.c.Bucket, "dir:")
	switch {
	case e.c.Bucket == "":
		return []Check{c.warn("configure the bucket setting: without a bucket, every record is on this disk only")}
	case e.c.Bucket == "memory:":
		c.Found = "in-memory bucket"
		return []Check{c.warn("set bucket to a directory or an S3 bucket: uploaded data is lost when the process exits")}
	case isDir:
		if _, err := e.fs.Stat(directory); err != nil {
			// Opening the bucket would create the directory.
			return []Check{e.missingDirectory(directory, err)}
		}
	}
	b, err := gateway.OpenBucket(ctx, e.c)
	if err != nil {
		return []Check{unreachable("bucket", e.c.Bucket, err)}
	}
	e.bucket = b
	return nil
}

// missingDirectory evaluates a directory bucket that does not exist.
func (e *checker) missingDirectory(directory string, err error) Check {
	c := ok("bucket", "%v", err)
	if e.usedBucket() {
		return c.fail("mount the bucket directory or correct the bucket setting: this data directory has used a bucket and cannot start without it")
	}
	c.Found = directory + " does not exist yet: the first start creates it"
	return c
}

// usedBucket reports whether the data directory has been started with a bucket.
func (e *checker) usedBucket() bool {
	_, err := e.fs.Stat(e.c.DataDir + "/" + gateway.StartsFile)
	return err == nil || gateway.IsMember(e.fs, e.c.DataDir)
}

// reach tests access to the bucket by requesting a nonexistent object.
func (e *checker) reach(ctx context.Context) error {
	_, err := e.bucket.Stat(ctx, remote.SelfTestPrefix+rand.Text())
	if errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	return err
}

// splitRemedy separates an error from the remedy that the S3 drivers append to it.
func splitRemedy(err error) (cause, remedy string) {
	text := fmt.Sprint(err)
	if m := regexp.MustCompile(`^(.*); ((?:check|set|synchronize) [^;]*)$`).FindStringSubmatch(text); m != nil {
		return m[1], m[2]
	}
	return text, ""
}

// unreachable converts a bucket error to a check with one remedy.
func unreachable(name, where string, err error) Check {
	cause, remedy := splitRemedy(err)
	c := ok(name, "%s", cause)
	switch {
	case err == nil:
		return c
	case strings.Contains(err.Error(), "RequestTimeTooSkewed"):
		return c.fail("set this machine's clock: the store rejects requests with more than 15 minutes of skew")
	case strings.Contains(err.Error(), "wrong region"):
		return c.fail("%s", cmp.Or(remedy, "set region=NAME in the bucket URL, and check that the endpoint is in that region"))
	case strings.Contains(err.Error(), "NoCredentials"):
		return c.fail("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set s3.access_key and s3.secret_key, or attach an IAM role")
	case errors.Is(err, control.ErrMarked): // the error names the commands
		return c.fail("a node cannot start on this bucket while it is not live")
	case errors.Is(err, remote.ErrNoBucket):
		return c.fail("create the bucket %s with serve --create-bucket, or correct its name or endpoint", where)
	case errors.Is(err, remote.ErrDenied):
		return c.fail("check the credentials and their permissions on the prefix (s3:GetObject, PutObject, DeleteObject, " +
			"ListBucket, AbortMultipartUpload, ListBucketMultipartUploads; with SSE-KMS also kms:GenerateDataKey " +
			"and kms:Decrypt); a bucket policy may require sse= in the URL")
	case errors.Is(err, context.Canceled):
		return skip(name, "interrupted")
	case errors.Is(err, context.DeadlineExceeded):
		return c.fail("the request timed out: check the endpoint, the network and the store")
	case errors.Is(err, remote.ErrFull):
		return c.fail("raise the bucket's quota, or trim or delete a topic with --free-space")
	case errors.Is(err, s3wire.ErrNotReady):
		return c.fail("the store responds, but is not ready: see its log, and try again")
	case errors.Is(err, remote.ErrThrottled):
		return c.warn("the store is throttling requests: check its other clients, then try again")
	case errors.Is(err, s3wire.ErrInvalidListing):
		return c.fail("upgrade the store, or copy the topics to a cluster on another store with `strandline import`")
	case errors.Is(err, remote.ErrUnavailable):
		return c.fail("check the endpoint, the region, the network and the store, then try again")
	}
	return c.fail("%s", cmp.Or(remedy, "check the bucket URL, the region and the credentials"))
}

// selfTest runs the checks of a start, with the same retries, and switches r to the negotiated mode.
func (e *checker) selfTest(ctx context.Context, r *recorder) (_ Check, passed bool) {
	negotiated, err := s3wire.Negotiate(ctx, r.Bucket)
	if err == nil {
		r.Bucket = negotiated
		err = remote.SelfTest(ctx, remote.WithRetry(r, remote.RetryOptions{}))
	}
	if err == nil {
		err = s3wire.ProbePaging(ctx, negotiated)
	}
	c := ok("bucket.promises", "read-after-write, listing, ranged reads, checksums and conditional writes work")
	if r.Caps().SingleWriter {
		c.Found = "read-after-write, listing, ranged reads and checksums work"
	}
	if wire, isS3 := negotiated.(*s3wire.Bucket); isS3 {
		c.Found += " (" + wire.Mode() + ")"
	}
	switch {
	case err == nil && r.Caps().SingleWriter:
		return c.warn("single_writer is set: only one node, cluster or rebuild may use this prefix at a time"), true
	case err == nil:
		return c, true
	case tiers.KindOf(err) == tiers.InvalidConfig && !errors.Is(err, s3wire.ErrInvalidListing):
		c.Found = err.Error()
		return c.fail("a node cannot start with this object store: " +
			"fix the reported problem, or use another store or store version"), false
	}
	return unreachable(c.Name, e.bucket.String(), err), false
}

// probes measures requests, and removes the objects that it writes, also after an
// interrupt.
func (e *checker) probes(ctx context.Context) (checks []Check) {
	p := &prober{b: e.bucket, prefix: remote.SelfTestPrefix + "doctor-" + rand.Text() + "/"}
	defer func() {
		if err := p.cleanUp(ctx); err != nil {
			c := ok("bucket.cleanup", "%v", err)
			checks = append(checks, c.fail("manually delete the test objects under the prefix %s", p.prefix))
		}
	}()
	latency, err := p.latency(ctx)
	if err != nil {
		return []Check{unreachable("bucket.latency", e.bucket.String(), err)}
	}
	checks = append(checks, evaluateLatency(latency), evaluateSkew(p.before, p.stored, p.after))
	up, down, err := p.throughput(ctx)
	if err != nil {
		return append(checks, unreachable("bucket.throughput", e.bucket.String(), err))
	}
	return append(checks, evaluateThroughput(up, down))
}

// prober writes test objects under a unique prefix.
type prober struct {
	b      remote.Bucket
	prefix string
	keys   []string

	before, stored, after time.Time // local and store times of the first PUT
}

func (p *prober) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTime)
	defer cancel()
	return p.b.Delete(ctx, p.keys...)
}

func (p *prober) key(name string) string {
	key := p.prefix + name
	p.keys = append(p.keys, key)
	return key
}

// latency times requests on small objects, by the name of the request.
func (p *prober) latency(ctx context.Context) (map[string][]time.Duration, error) {
	out := make(map[string][]time.Duration)
	body, got := make([]byte, smallObject), make([]byte, smallObject)
	if _, err := rand.Read(body); err != nil {
		return nil, err
	}
	for i := range smallCount {
		key := p.key(fmt.Sprint("small-", i))
		for _, r := range []struct {
			name string
			do   func() error
		}{
			{"put", func() error { _, err := p.b.Put(ctx, key, remote.BytesBody(body), remote.PutOptions{}); return err }},
			{"get", func() error { _, err := p.b.ReadAt(ctx, key, got, 0); return err }},
			{"list", func() error { return p.list(ctx) }},
			{"delete", func() error { return p.b.Delete(ctx, key) }},
		} {
			if i == 0 && r.name == "get" {
				if err := p.clock(ctx, key); err != nil {
					return nil, err
				}
			}
			began := time.Now()
			err := r.do()
			took := time.Since(began)
			if i == 0 && r.name == "put" {
				p.before, p.after = began, began.Add(took)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", r.name, err)
			}
			out[r.name] = append(out[r.name], took)
		}
	}
	return out, nil
}

// clock reads the object's modification time from the store.
func (p *prober) clock(ctx context.Context, key string) error {
	o, err := p.b.Stat(ctx, key)
	p.stored = o.Modified
	return err
}

func (p *prober) list(ctx context.Context) error {
	for _, err := range p.b.List(ctx, remote.ListOptions{Prefix: p.prefix}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// throughput writes one large object and reads it back, in bytes per second.
func (p *prober) throughput(ctx context.Context) (up, down float64, err error) {
	body := make([]byte, largeObject)
	if _, err := rand.Read(body); err != nil {
		return 0, 0, err
	}
	key := p.key("large")
	began := time.Now()
	if _, err := p.b.Put(ctx, key, remote.BytesBody(body), remote.PutOptions{}); err != nil {
		return 0, 0, fmt.Errorf("put: %w", err)
	}
	up = rate(began)
	began = time.Now()
	rc, _, err := p.b.Get(ctx, key, remote.Range{})
	if err != nil {
		return 0, 0, fmt.Errorf("get: %w", err)
	}
	got, err := io.ReadAll(rc)
	if err = errors.Join(err, rc.Close()); err != nil {
		return 0, 0, fmt.Errorf("get: %w", err)
	}
	down = rate(began)
	if remote.CRC32C(got) != remote.CRC32C(body) {
		return 0, 0, fmt.Errorf("get: %w: wrote %d bytes and read back %d bytes with different content", remote.ErrChecksum, len(body), len(got))
	}
	return up, down, nil
}

func rate(began time.Time) float64 { return largeObject / max(time.Since(began).Seconds(), 1e-9) }

func evaluateLatency(all map[string][]time.Duration) Check {
	c := ok("bucket.latency", "")
	c.Values = make(map[string]float64)
	var parts []string
	worst := time.Duration(0)
	for _, name := range []string{"put", "get", "list", "delete"} {
		p50, p99 := quantile(all[name], 50), quantile(all[name], 99)
		parts = append(parts, fmt.Sprintf("%s p50 %s p99 %s", strings.ToUpper(name), round(p50), round(p99)))
		c.Values[name+"_p50_ms"], c.Values[name+"_p99_ms"] = millis(p50), millis(p99)
		worst = max(worst, p50)
	}
	c.Found = "requests for 4 KiB objects: " + strings.Join(parts, ", ")
	if worst > time.Second {
		return c.warn("high latency slows remote reads: use a closer store, or check its load")
	}
	return c
}

func evaluateThroughput(up, down float64) Check {
	c := ok("bucket.throughput", "single request for a 16 MiB object: PUT %s/s, GET %s/s", human.FormatSize(int64(up)), human.FormatSize(int64(down)))
	c.Values = map[string]float64{"put_bytes_per_s": up, "get_bytes_per_s": down}
	if min(up, down) < 4<<20 {
		return c.warn("uploads may not keep up with producers: use a closer store, or check its load")
	}
	return c
}
