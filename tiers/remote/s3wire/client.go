package s3wire

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// Client is implemented by drivers. Each method sends one S3 request with full keys and no retries.
// Errors come from the SDK, and Fault decodes them.
type Client interface {
	Put(ctx context.Context, key string, u Upload) (Stored, error)
	// Get requests the HTTP byte range, or the whole object if byteRange is empty.
	Get(ctx context.Context, key, byteRange, etag string) (io.ReadCloser, Header, error)
	// Head also requests the stored checksum, except in MD5 mode, where the store may reject that
	// header.
	Head(ctx context.Context, key, checksum string) (Header, error)
	ListPage(ctx context.Context, r PageRequest) (Page, error)
	// DeleteMany returns a result for each key in the store's response.
	DeleteMany(ctx context.Context, keys []string) ([]Deleted, error)
	DeleteOne(ctx context.Context, key string) error
	CreateUpload(ctx context.Context, key, checksum string) (id string, err error)
	UploadPart(ctx context.Context, key, id string, number int, u Upload) (Stored, error)
	CompleteUpload(ctx context.Context, key, id string, parts []Part, whole Sum) (Stored, error)
	AbortUpload(ctx context.Context, key, id string) error
	ListUploads(ctx context.Context, r UploadsRequest) (UploadsPage, error)
	// Fault extracts the store's response from an error. It is zero if there was no response.
	Fault(err error) Fault
}

// Upload is the body of a PutObject or UploadPart.
type Upload struct {
	Body io.ReadSeeker
	Size int64
	Sum  Sum
	If   remote.Cond // PutObject only
}

// Sum is a base64-encoded checksum, as in S3's headers. Exactly one field is set.
type Sum struct {
	CRC32C string
	MD5    string
}

// Stored is the response to a write. Fields that the store left out are empty.
type Stored struct {
	ETag   string
	CRC32C string
}

// Part is a finished part of an upload.
type Part struct {
	Number int
	ETag   string
	CRC32C string
}

// Header holds an object's response headers.
type Header struct {
	Length       int64  // length of the response body
	ContentRange string // as in HTTP, empty if the body is the whole object
	ETag         string
	CRC32C       string // empty if unknown
	CRCType      string // FULL_OBJECT, COMPOSITE or empty
	Modified     time.Time

	ArchiveStatus string // the archive tier of Intelligent-Tiering, if any; only from Head
}

// PageRequest selects one page of a listing. A non-empty Token overrides StartAfter.
type PageRequest struct {
	Prefix, StartAfter, Delimiter, Token string

	MaxKeys int // 0 selects the store's page size
}

// Page is one page of a listing.
type Page struct {
	Objects   []remote.Object
	Prefixes  []string
	Truncated bool
	NextToken string
}

// Deleted is DeleteMany's result for one key. Fault is zero on success.
type Deleted struct {
	Key   string
	Fault Fault
}

// UploadsRequest selects one page of unfinished uploads.
type UploadsRequest struct {
	Prefix, KeyMarker, IDMarker string
}

// UploadsPage is one page of unfinished uploads.
type UploadsPage struct {
	Uploads                     []UnfinishedUpload
	Truncated                   bool
	NextKeyMarker, NextIDMarker string
}

// UnfinishedUpload is a multipart upload that was neither completed nor aborted.
type UnfinishedUpload struct {
	Key, ID string
	Begun   time.Time
}

// Fault is an error response of the store. Code or Status may be missing: a HEAD response has no
// body, and per-key errors have no status. Gateways may use nonstandard codes.
type Fault struct {
	Code    string
	Status  int
	Message string
	Region  string // the bucket's region, if reported
}

// TrimETag returns an entity tag without its quotes.
func TrimETag(s string) string { return strings.Trim(s, `"`) }

func encodeCRC(sum uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}

// decodeCRC parses a checksum header. It rejects a composite checksum ("AAAAAA==-3"), which is not
// the CRC of the object.
func decodeCRC(s, kind string) (uint32, bool) {
	if kind == "COMPOSITE" {
		return 0, false
	}
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil || len(b) != 4 {
		return 0, false
	}
	return binary.BigEndian.Uint32(b), true
}
