package s3wire

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers/remote"
)

// mode holds the workarounds that Negotiate selected for a store. The zero value suits Amazon S3.
type mode struct {
	md5          bool // the store does not verify and keep CRC32C checksums
	md5Parts     bool // the store has no full-object CRC32C for multipart uploads
	unverified   bool // the store ignores Content-MD5
	bareETags    bool // If-Match on a PUT works only without quotes
	matchCreates bool // If-Match on a missing key creates the object
}

// with returns a bucket that shares b's connections and uses mode m.
func (b *Bucket) with(m mode) *Bucket {
	return &Bucket{cfg: b.cfg, driver: b.driver, client: b.client, transport: b.transport, gate: b.gate, swapLock: b.swapLock, mode: m}
}

// checksum returns the algorithm for single-request uploads.
func (b *Bucket) checksum() string {
	if b.mode.md5 {
		return ChecksumMD5
	}
	return b.cfg.Checksum
}

// partChecksum returns the algorithm for multipart uploads.
func (b *Bucket) partChecksum() string {
	if b.mode.md5Parts {
		return ChecksumMD5
	}
	return b.checksum()
}

// Mode describes the checksums and conditional writes in use, for logs and diagnostics.
func (b *Bucket) Mode() string {
	checksum, conditions := b.checksum(), "native"
	if b.mode.unverified {
		checksum += "-unverified"
	}
	if b.cfg.SingleWriter {
		conditions = "single-writer"
	}
	if b.mode.bareETags {
		conditions += ",unquoted-etags"
	}
	if b.mode.matchCreates {
		conditions += ",existence-check"
	}
	return fmt.Sprintf("checksum=%s multipart=%s conditions=%s", checksum, b.partChecksum(), conditions)
}

// putIf is a conditional Put. It evaluates the part of the condition that the store cannot.
func (b *Bucket) putIf(ctx context.Context, key string, body remote.Body, cond remote.Cond) (remote.Object, error) {
	cond.ETag = TrimETag(cond.ETag)
	if b.cfg.SingleWriter {
		select {
		case b.swapLock <- struct{}{}:
			defer func() { <-b.swapLock }()
		case <-ctx.Done():
			return remote.Object{}, remote.Fail("put", b.place(key), ended(ctx))
		}
	}
	if b.cfg.SingleWriter || b.mode.matchCreates && cond.ETag != "" {
		current, err := b.Stat(ctx, key)
		if err != nil && !errors.Is(err, remote.ErrNotFound) {
			return remote.Object{}, err
		}
		if err := cond.Check(err == nil, current.ETag); err != nil {
			return remote.Object{}, remote.Fail("put", b.place(key), err)
		}
	}
	return b.putOne(ctx, key, body, cond)
}

// sendCond returns the condition that the driver sends. Both drivers quote ETags, so the
// transport adds an unquoted one to the signed request.
func (b *Bucket) sendCond(f *flight, cond remote.Cond) remote.Cond {
	if b.cfg.SingleWriter {
		return remote.Cond{}
	}
	if b.mode.bareETags {
		f.ifMatch, cond.ETag = cond.ETag, ""
	}
	return cond
}
