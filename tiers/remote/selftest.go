package remote

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// SelfTestPrefix is the key prefix of self-test objects. They can be deleted after a day.
const SelfTestPrefix = "cluster/selftest-"

// SelfTest uses a few temporary objects to verify read-after-write consistency, exact ranges,
// ordered listings, checksums and conditional writes. A store that ignores conditions would let two
// clusters claim one bucket. Violations are listed in one tiers.InvalidConfig error. A failed
// request is returned with its own kind.
func SelfTest(ctx context.Context, b Bucket) error {
	s := &selfTest{b: b, prefix: SelfTestPrefix + rand.Text() + "/"}
	err := s.run(ctx)
	if cerr := s.cleanUp(ctx); err == nil {
		err = cerr
	}
	if err != nil {
		return Fail("self-test of the object store", b.String(), err)
	}
	if len(s.broken) > 0 {
		return tiers.E(tiers.InvalidConfig, "self-test of the object store", b.String(),
			"%w; upgrade the store or use another one", errors.Join(s.broken...))
	}
	return nil
}

// ErrNoClock means that Clock cannot read the time of this store.
var ErrNoClock = errors.New("the store does not report modification times of objects")

// Clock returns the store's time by writing a temporary object. Object ages must be measured
// against this clock.
func Clock(ctx context.Context, b Bucket) (time.Time, error) {
	s := &selfTest{b: b, prefix: SelfTestPrefix + rand.Text() + "/"}
	key := s.key("clock")
	var o Object
	_, err := s.put(ctx, key, selfTestBody, Cond{})
	if err == nil {
		o, err = b.Stat(ctx, key)
	}
	if cerr := s.cleanUp(ctx); err == nil {
		err = cerr
	}
	if err == nil && o.Modified.IsZero() {
		err = ErrNoClock
	}
	return o.Modified, Fail("read the object store's clock", b.String(), err)
}

type selfTest struct {
	b      Bucket
	prefix string
	keys   []string
	broken []error
}

// lacks records a violated guarantee.
func (s *selfTest) lacks(format string, args ...any) {
	s.broken = append(s.broken, fmt.Errorf(format, args...))
}

func (s *selfTest) key(name string) string {
	key := s.prefix + name
	s.keys = append(s.keys, key)
	return key
}

func (s *selfTest) run(ctx context.Context) error {
	for _, check := range []func(context.Context) error{s.reads, s.listing, s.orderedListing, s.checksums, s.conditions} {
		if err := check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// cleanUp has its own timeout, so that an interrupted startup leaves no objects.
func (s *selfTest) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if err := s.b.Delete(ctx, s.keys...); err != nil {
		return fmt.Errorf("remove test objects under %s: %w", s.prefix, err)
	}
	return nil
}

func (s *selfTest) put(ctx context.Context, key, body string, cond Cond) (Object, error) {
	return s.b.Put(ctx, key, BytesBody([]byte(body)), PutOptions{If: cond})
}

func (s *selfTest) get(ctx context.Context, key string, r Range) (string, Object, error) {
	body, o, err := s.b.Get(ctx, key, r)
	if err != nil {
		return "", o, err
	}
	defer func() { _ = body.Close() }() // it was only read
	content, err := io.ReadAll(body)
	return string(content), o, err
}

const selfTestBody = "0123456789abcdef, written by the self-test of strandline"

func (s *selfTest) reads(ctx context.Context) error {
	key := s.key("read")
	stored, err := s.put(ctx, key, selfTestBody, Cond{})
	if err != nil {
		return err
	}
	content, o, err := s.get(ctx, key, Range{})
	switch {
	case errors.Is(err, ErrNotFound):
		s.lacks("an object cannot be read right after it was written")
		return nil
	case err != nil:
		return err
	case content != selfTestBody || o.Size != int64(len(selfTestBody)):
		s.lacks("an object was read back with different content: wrote %d bytes, read %d", len(selfTestBody), len(content))
	case stored.ETag == "" || o.ETag != stored.ETag:
		s.lacks("an object's ETag changed from %q when written to %q when read", stored.ETag, o.ETag)
	}
	part := make([]byte, 6)
	if _, err = s.b.ReadAt(ctx, key, part, 10); err != nil {
		return err
	}
	if !bytes.Equal(part, []byte(selfTestBody[10:16])) {
		s.lacks("a ranged read returned the wrong bytes")
	}
	_, _, err = s.get(ctx, key, Range{Off: 1000, Len: 10})
	if err = s.expectError(err, ErrRange, "reading a range beyond the end"); err != nil {
		return err
	}
	_, err = s.b.Stat(ctx, s.prefix+"none")
	if errors.Is(err, ErrDenied) {
		return tiers.E(tiers.InvalidConfig, "get a missing key", "", "%w instead of \"not found\"; grant s3:ListBucket on the bucket without a prefix condition", ErrDenied)
	}
	return s.expectError(err, ErrNotFound, "reading a missing object")
}

// expectError records a violation if the store responded with anything but want.
func (s *selfTest) expectError(err, want error, what string) error {
	if errors.Is(err, want) {
		return nil
	}
	if transient(err) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	s.lacks("%s returned an unexpected result (%v)", what, err)
	return nil
}

func (s *selfTest) listing(ctx context.Context) error {
	want := s.keys[0]
	var got []string
	for o, err := range s.b.List(ctx, ListOptions{Prefix: s.prefix}) {
		if err != nil {
			return err
		}
		got = append(got, o.Key)
	}
	if len(got) != 1 || got[0] != want {
		s.lacks("an object is not listed right after it was written: the listing has %q instead of %q", got, want)
	}
	return nil
}

// orderedListing checks the kind of listing that crash recovery and the orphan sweep use.
func (s *selfTest) orderedListing(ctx context.Context) error {
	first, second := s.key("order-1"), s.key("order-2")
	for _, key := range []string{second, first} {
		if _, err := s.put(ctx, key, selfTestBody, Cond{}); err != nil {
			return err
		}
	}
	const guarantee = "crash recovery needs ordered listings that start after a key, which S3 directory buckets and this store lack"
	var got []string
	for o, err := range s.b.List(ctx, ListOptions{Prefix: s.prefix + "order-", StartAfter: first}) {
		if err != nil && (transient(err) || errors.Is(err, ErrDenied) || errors.Is(err, ErrFull) || ctx.Err() != nil) {
			return fmt.Errorf("list in order, starting after a key: %w", err)
		}
		if err != nil {
			s.lacks("%s: %w", guarantee, err)
			return nil
		}
		got = append(got, o.Key)
	}
	if len(got) != 1 || got[0] != second {
		s.lacks("%s: the listing has %q, expected %q", guarantee, got, second)
	}
	return nil
}

func (s *selfTest) checksums(ctx context.Context) error {
	o, err := s.b.Stat(ctx, s.keys[0])
	if err != nil {
		return err
	}
	caps, want := s.b.Caps(), CRC32C([]byte(selfTestBody))
	switch {
	case caps.StoresCRC32C && !o.HasCRC:
		s.lacks("the store does not keep CRC-32C checksums")
	case o.HasCRC && o.CRC32C != want:
		s.lacks("the store reports CRC-32C %08x, expected %08x", o.CRC32C, want)
	}
	key := s.key("crc")
	_, err = s.b.Put(ctx, key, WithCRC(BytesBody([]byte(selfTestBody)), want+1), PutOptions{})
	switch {
	case err == nil:
		s.lacks("the store accepted an upload with a wrong checksum")
	case !errors.Is(err, ErrChecksum):
		return err
	}
	return nil
}

// conditions tests the conditional writes that protect the cluster's claim. The bodies differ,
// because equal content can have the same ETag.
func (s *selfTest) conditions(ctx context.Context) error {
	if !s.b.Caps().ConditionalPut {
		s.lacks("conditional writes (If-None-Match, If-Match) are not supported")
		return nil
	}
	key := s.key("claim")
	first, err := s.put(ctx, key, "first", Cond{Absent: true})
	if err != nil {
		return fmt.Errorf("create an object with If-None-Match: %w", err)
	}
	if err = s.expectRejected(ctx, key, Cond{Absent: true}, "If-None-Match: * on an object that exists"); err != nil {
		return err
	}
	second, err := s.put(ctx, key, "second", Cond{ETag: first.ETag})
	if err != nil {
		if errors.Is(err, ErrPrecondition) {
			s.lacks("a conditional write (If-Match) with the current ETag was rejected: %w", err)
			return nil
		}
		return err
	}
	if second.ETag == first.ETag {
		s.lacks("two objects with different contents have the same ETag %s", first.ETag)
	}
	if err := s.expectRejected(ctx, key, Cond{ETag: first.ETag}, "If-Match with a stale ETag"); err != nil {
		return err
	}
	return s.expectRejected(ctx, s.key("none"), Cond{ETag: first.ETag}, "If-Match on an object that does not exist")
}

func (s *selfTest) expectRejected(ctx context.Context, key string, cond Cond, what string) error {
	_, err := s.put(ctx, key, "intruder", cond)
	// Some stores reset the connection when they reject a write. A lost response is inconclusive.
	for try := 0; try < 5 && errors.Is(err, ErrUnknownOutcome); try++ {
		_, err = s.put(ctx, key, "intruder", cond)
	}
	switch {
	case err == nil:
		s.lacks("conditional writes are not enforced: the store accepted %s", what)
	case errors.Is(err, ErrPrecondition), cond.ETag != "" && errors.Is(err, ErrNotFound):
	default:
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
