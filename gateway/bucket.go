package gateway

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/reload"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/remote/minio"
	"github.com/strandline-io/strandline/tiers/remote/s3"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
	"github.com/strandline-io/strandline/tiers/remote/spool"
)

// OpenBucket opens the configured bucket without retries, or returns nil if there is none. It
// creates a missing directory bucket. The caller must close the bucket.
func OpenBucket(ctx context.Context, c Config) (remote.Bucket, error) {
	return openConfigured(ctx, c, dir.Options{})
}

// openConfigured is OpenBucket with options for a directory bucket.
func openConfigured(ctx context.Context, c Config, directory dir.Options) (remote.Bucket, error) {
	scheme, rest, _ := strings.Cut(c.Bucket, ":")
	switch scheme {
	case "":
		return nil, nil
	case "memory":
		return memory.New(), nil
	case "dir":
		return openDir(rest, directory)
	}
	conf, driver, err := c.s3Bucket()
	if err != nil {
		return nil, tiers.E(tiers.InvalidConfig, "open bucket", redactURL(c.Bucket), "%w", err)
	}
	if driver == s3wire.DriverMinio {
		return minio.Open(conf)
	}
	return s3.Open(ctx, conf)
}

func openDir(path string, o dir.Options) (remote.Bucket, error) {
	b, err := dir.Open(fsys.OS{}, path, o)
	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, remote.ErrNoBucket):
		return nil, advice.RecoverBackup(tiers.E(tiers.InvalidConfig, "open bucket", "dir:"+path,
			"%w; mount the directory or correct the bucket setting (only the first start of a new node creates the "+
				"directory); if the bucket is gone, run `strandline recover --backup BACKUP`", err))
	}
	return nil, err // not b: a nil *dir.Bucket in an interface is not nil
}

// usedBucket reports whether the data directory has been used with a bucket. It returns true
// after an I/O error, so that a missing bucket is not recreated.
func (n *Node) usedBucket() bool {
	_, err := n.d.FS.Stat(n.c.DataDir + "/" + StartsFile)
	_, member := n.d.FS.Stat(n.c.DataDir + "/" + identityFile)
	return !errors.Is(err, fs.ErrNotExist) || member == nil
}

// openBucket opens the bucket and runs its self-test.
func (n *Node) openBucket(ctx context.Context) error {
	b := n.d.Bucket
	if b == nil {
		opened, err := openConfigured(ctx, n.c, dir.Options{Existing: n.usedBucket()})
		if err != nil || opened == nil {
			return err
		}
		n.onStop("close the bucket", func(context.Context) error { return opened.Close() })
		b = opened
	}
	if n.c.Bucket == "memory:" {
		n.d.Log.Warn("the bucket is in memory; uploaded data is lost when the process exits")
	}
	if wire, ok := b.(*s3wire.Bucket); ok && wire.Roots() != nil {
		n.watchFiles(ctx, reload.Logged(n.d.Log, "ca_bundle", wire.Roots()))
	}
	n.bucketSetup, _ = b.(remote.SettingsReader)
	n.gate = remote.NewGate(remote.GateOptions{Limits: n.c.Limits, Registerer: n.d.Registry})
	n.unprobed = remote.WithGate(b, n.gate)
	probe := n.probeOrPostpone
	if n.refusal != nil {
		probe = n.readOnlyBucket
	}
	direct, err := probe(ctx)
	if err != nil {
		return err
	}
	b = s3wire.AbortingOnly(direct, backup.OwnKey)
	b = remote.WithRetry(remote.WithMetrics(b, n.d.Registry), remote.RetryOptions{Logger: n.d.Log.Named("bucket"), Registerer: n.d.Registry})
	if n.c.BucketHedge {
		b = remote.WithHedge(b, remote.HedgeOptions{Registerer: n.d.Registry})
	}
	n.bucket = b
	n.probeRaces(ctx, direct)
	o := remote.CacheOptions{Bytes: n.c.CacheBytes, MetaBytes: n.c.CacheMetaBytes, Concurrency: concurrentDownloads, ReadAhead: readAheadBytes, Registerer: n.d.Registry}
	if s := n.openSpool(); s != nil { // a nil *Spool in an interface would not be nil
		o.Disk, n.spool = s, s
	}
	n.cache = remote.NewCache(b, o)
	n.onStop("close the cache", func(context.Context) error { n.cache.Close(); return nil })
	return nil
}

// probeBucket tests the store, and returns the bucket in its negotiated mode, without any wrapper.
func (n *Node) probeBucket(ctx context.Context) (remote.Bucket, error) {
	b, err := negotiate(ctx, "start", n.unprobed, n.d.Log)
	if err != nil {
		return nil, n.explainLostBucket(err)
	}
	retrying := remote.WithRetry(b, remote.RetryOptions{Logger: n.d.Log.Named("bucket")})
	if err := testBucket(ctx, "start", retrying); err != nil {
		return nil, n.explainLostBucket(err)
	}
	_, claimed, err := control.ReadClaim(ctx, retrying)
	if errors.Is(err, control.ErrMarked) { // later steps report other errors
		return nil, err
	}
	// The probe of long listings skips a bucket that any wrapper hides.
	return b, n.probePaging(ctx, b, err == nil && !claimed && !n.usedBucket())
}

// probePaging keeps a new installation off a store whose long listings are unusable. An existing one still
// starts, because its records can be moved only while it serves them.
func (n *Node) probePaging(ctx context.Context, b remote.Bucket, isNew bool) error {
	err := bucketError("start", b, s3wire.ProbePaging(ctx, b))
	if err == nil || isNew {
		return err
	}
	n.d.Log.Warn("the object store failed the probe of long listings; run strandline doctor", "err", err)
	return nil
}

// cacheMinFree is the minimum free space that the disk cache leaves on its disk.
const cacheMinFree = 64 << 20

// openSpool opens the disk cache, if one is configured. A failure only disables the cache.
func (n *Node) openSpool() *spool.Spool {
	if n.c.CacheDiskBytes == 0 {
		return nil
	}
	directory := n.c.CacheDir
	if directory == "" {
		directory = n.c.DataDir + "/" + cacheSubdir
	}
	s, err := spool.Open(n.d.FS, spool.Options{
		Dir: directory, Bytes: n.c.CacheDiskBytes, Leave: max(2*n.c.DiskMinFree, cacheMinFree),
		Log: n.d.Log.Named("disk-cache"), Registerer: n.d.Registry,
	})
	if err != nil {
		n.d.Log.Warn("failed to open the disk cache; it is disabled until the next start", "dir", directory, "err", err)
		return nil
	}
	n.disk.Neighbour(s.GiveWay)
	n.onStop("close the disk cache", func(context.Context) error { s.Close(); return nil })
	return s
}

// testBucket runs the bucket's self-test and adds a remedy to its error.
func testBucket(ctx context.Context, op string, b remote.Bucket) error {
	return bucketError(op, b, remote.SelfTest(ctx, b))
}

// verifiedBucket returns b in its negotiated mode, with retries, after the self-test.
func verifiedBucket(ctx context.Context, op string, b remote.Bucket, log hclog.Logger) (remote.Bucket, error) {
	b, err := negotiate(ctx, op, b, log)
	if err != nil {
		return nil, err
	}
	b = remote.WithRetry(b, remote.RetryOptions{})
	return b, testBucket(ctx, op, b)
}

// negotiate returns b in the strongest mode that its store supports, and logs the mode.
func negotiate(ctx context.Context, op string, b remote.Bucket, log hclog.Logger) (remote.Bucket, error) {
	negotiated, err := s3wire.Negotiate(ctx, b)
	if err != nil {
		return nil, bucketError(op, b, err)
	}
	if wire, ok := negotiated.(*s3wire.Bucket); ok {
		log.Info("detected the object store's support for checksums and conditional writes", "mode", wire.Mode())
	}
	if negotiated.Caps().SingleWriter {
		log.Warn("single-writer mode: the object store cannot stop two nodes from claiming this prefix at the same time")
	}
	return negotiated, nil
}

// bucketError reports a failed startup check with one URL, operation, cause and remedy. The driver
// supplies the remedies that do not depend on startup.
func bucketError(op string, b remote.Bucket, err error) error {
	kind, remedy := tiers.InvalidConfig, ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, remote.ErrNoBucket):
		if op == "start" { // a rebuild or migration has no use for an empty bucket
			remedy = "; to create it, pass --create-bucket on the first start"
		}
	case errors.Is(err, remote.ErrDenied):
		if !strings.HasPrefix(b.String(), "s3:") { // the S3 drivers give a more specific remedy
			remedy = "; check the credentials and their permissions"
		}
	case isFull(err):
		kind, remedy = tiers.RemoteUnavailable, "; raise its quota or add space, because a start must write to it"
	case errors.Is(err, remote.ErrThrottled):
		kind, remedy = tiers.RemoteUnavailable, "; try again later"
	case errors.Is(err, s3wire.ErrInvalidListing):
		remedy = "; upgrade the store or use another one"
	case errors.Is(err, s3wire.ErrNotReady):
		kind, remedy = tiers.RemoteUnavailable, "; the store is not ready: see its log, and try again"
	case errors.Is(err, remote.ErrUnavailable):
		kind, remedy = tiers.RemoteUnavailable, "; check the network and the endpoint's scheme, host and port"
	}
	return tiers.E(kind, op, b.String(), "%w%s", probeError{err}, remedy)
}

// isFull reports whether a write to the bucket failed for lack of space. A directory bucket has its disk's error.
func isFull(err error) bool {
	return errors.Is(err, remote.ErrFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainLostBucket replaces the advice of a bucketError to create the bucket, if a start would not do that.
func (n *Node) explainLostBucket(err error) error {
	cause, ok := errors.AsType[probeError](err)
	if !ok || !errors.Is(err, remote.ErrNoBucket) || !n.usedBucket() {
		return err
	}
	return advice.RecoverBackup(tiers.E(tiers.InvalidConfig, "start", redactURL(n.c.Bucket),
		"%w; the data directory %s has already used a bucket, so --create-bucket does not replace it: "+
			control.LostBucketAdvice, cause, n.c.DataDir))
}

// probeError prints only the request or check that failed. It omits the probe's random key and the
// enclosing operations, which repeat the bucket URL.
type probeError struct{ err error }

func (e probeError) Unwrap() error { return e.err }

func (e probeError) Error() string {
	op, cause := "self-test", e.err
	for {
		inner, ok := errors.AsType[*tiers.Error](cause)
		if !ok || inner.Err == nil {
			break
		}
		op, cause = inner.Op, inner.Err
		if inner.Kind == tiers.InvalidConfig { // a failed check explains itself
			break
		}
	}
	switch op {
	case "put":
		op = "write a test object"
	case "get", "read", "stat":
		op = "read a test object"
	case "list":
		op = "list test objects"
	case "delete":
		op = "delete a test object"
	}
	return op + ": " + cause.Error()
}

// A distant store needs many requests in flight. cache.bytes limits their memory.
const (
	concurrentDownloads = 64
	readAheadBytes      = 48 << 20
)
