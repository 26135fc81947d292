package remote

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// Errors returned by a Bucket. Test for them with errors.Is.
var (
	ErrNotFound       = errors.New("no such object")
	ErrPrecondition   = errors.New("precondition failed")                             // 412: another writer or an earlier attempt won
	ErrConflict       = errors.New("another write to the same object is in progress") // 409: retry
	ErrUnknownOutcome = errors.New("write outcome unknown")                           // read the object back to determine the outcome
	ErrThrottled      = errors.New("request throttled")                               // 503 SlowDown, 429
	ErrDenied         = errors.New("access denied")                                   // 403, unknown key
	ErrRange          = errors.New("the requested byte range is outside the object")  // 416
	ErrChecksum       = errors.New("checksum mismatch")                               // BadDigest, or downloaded data that fails verification
	ErrNoBucket       = errors.New("no such bucket")                                  // NoSuchBucket
	ErrUnavailable    = errors.New("object store unavailable")                        // connection refused, timeouts, 5xx
	ErrFull           = errors.New("the bucket is full")                              // a quota, or the store's disks
	ErrBadKey         = errors.New("illegal object key")                              // see CheckKey
)

// Size limits of a Put, in bytes.
const (
	// MaxConditional limits the body of a conditional Put. A store that rejects one closes the
	// connection with the body unread; above this size, a connection reset hides the error response.
	MaxConditional = 256 << 10
	// MaxObject is the largest object that all supported stores accept.
	MaxObject = 5 << 40
)

// Bucket is one prefix of an object store. Keys are relative to the prefix. All
// methods are safe for concurrent use.
type Bucket interface {
	// Put atomically stores body under key. It sends the body's CRC-32C, and the store rejects a
	// mismatch. If the condition o.If fails, Put changes nothing and returns ErrPrecondition. A
	// conditional body has at most MaxConditional bytes. The result's Modified is from the writer's clock.
	Put(ctx context.Context, key string, body Body, o PutOptions) (Object, error)
	// Get opens the object, or the range r of it, for reading.
	Get(ctx context.Context, key string, r Range) (io.ReadCloser, Object, error)
	// ReadAt fills dst from offset off and returns the number of bytes read. A short read occurs only
	// at the end of the object, and returns io.EOF.
	ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error)
	// Stat returns the object's attributes, including its CRC-32C if the store keeps one.
	Stat(ctx context.Context, key string) (Object, error)
	// List yields objects in byte order of their keys and stops at the first error. A truncated or
	// repeating listing is an error. Only Stat is sure to report a CRC-32C.
	List(ctx context.Context, o ListOptions) iter.Seq2[Object, error]
	// Delete removes keys and ignores missing ones. If a key is illegal, it removes none.
	Delete(ctx context.Context, keys ...string) error
	// AbortStale removes incomplete uploads older than olderThan and returns their number.
	AbortStale(ctx context.Context, olderThan time.Duration) (int, error)
	// Caps returns the store's capabilities.
	Caps() Caps
	// String returns the bucket's URL without secrets.
	String() string
	Close() error
}

// Body is the content of a Put. It can be reopened at any range for retries and multipart uploads.
type Body interface {
	Size() int64
	// Open returns a reader for n bytes starting at off.
	Open(off, n int64) (io.ReadSeekCloser, error)
}

// Object describes a stored object.
type Object struct {
	Key      string
	Size     int64
	ETag     string // opaque; equal ETags imply equal content
	CRC32C   uint32 // Castagnoli, of the whole object
	HasCRC   bool   // whether CRC32C is set
	Modified time.Time
	IsPrefix bool // a common prefix of a listing with a delimiter

	// StorageClass is empty if the driver does not report one. Stat reports only the archive tier of an object in
	// Intelligent-Tiering, which a listing does not show.
	StorageClass string
}

// PutOptions configures Put.
type PutOptions struct {
	If Cond
}

// Cond is the condition of a Put. The zero value is no condition.
type Cond struct {
	Absent bool   // the key must not exist
	ETag   string // the object must have this ETag
}

// Range is a byte range of an object. The zero value selects the whole object.
type Range struct {
	Off  int64
	Len  int64  // 0: to the end
	ETag string // if set, Get fails with ErrPrecondition unless the object has this ETag
}

// ListOptions filters a listing.
type ListOptions struct {
	Prefix     string
	StartAfter string // list only the keys and common prefixes that sort after this one
	Delimiter  string // "/" or empty
}

// Caps describes a store's capabilities.
type Caps struct {
	ConditionalPut bool // If-None-Match: * and If-Match on PUT are enforced
	StoresCRC32C   bool // Stat reports CRC32C
	// SingleWriter means that the driver evaluates conditions itself: they are atomic only among
	// the users of this Bucket value.
	SingleWriter bool
	// MatchCreates means that a Put with an ETag condition can succeed if the object is deleted
	// while the Put is in flight.
	MatchCreates bool
}
