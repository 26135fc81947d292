package s3wire

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/reload"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Sizes of uploads, in bytes. S3's own limits are 5 MiB for every part but the
// last and 10,000 parts.
const (
	MinPartSize      = 5 << 20
	maxParts         = 10_000
	DefaultPartSize  = 16 << 20
	DefaultSinglePut = 32 << 20

	// MaxConditional limits the body of a conditional write.
	MaxConditional = remote.MaxConditional
)

// Values of bucket URL options.
const (
	ChecksumCRC32C = "crc32c"
	ChecksumMD5    = "md5"

	AddressPath    = "path"
	AddressVirtual = "virtual"

	DriverS3    = "s3"
	DriverMinio = "minio"
)

// Config describes a bucket and how to connect to it. On AWS, only Bucket is required.
type Config struct {
	Bucket string
	Prefix string // keys are below PREFIX/; empty: the whole bucket

	// Endpoint is the http or https URL of the store, without a path. If it is empty, the endpoint
	// comes from the AWS environment or profile, or else is that of AWS in Region.
	Endpoint string
	Region   string // default: from the AWS environment or profile, or else us-east-1
	// Addressing is AddressPath or AddressVirtual. It defaults to path style if Endpoint is set.
	Addressing string
	// Checksum is ChecksumCRC32C (the default), or ChecksumMD5 for stores that reject
	// x-amz-checksum-* headers. With MD5, objects report no CRC.
	Checksum string
	// SingleWriter replaces conditional writes with a read followed by a write, for stores that
	// lack them. The operator must ensure that only one process writes below Prefix.
	SingleWriter bool

	// Credentials, if empty, come from the driver's default chain: environment,
	// shared files, the machine's role.
	Credentials Credentials
	Profile     string // of the shared AWS files; overrides AWS_PROFILE
	CABundle    string // PEM file with additional trust roots; overrides AWS_CA_BUNDLE

	SSE          string // SSES3, SSEKMS, or empty for the bucket's default encryption
	KMSKeyID     string // with SSEKMS; empty selects the store's default key
	StorageClass string // of segments; empty selects the store's default

	PartSize    int64 // of a multipart upload, default 16 MiB
	SinglePut   int64 // largest body that is uploaded in one request, default 32 MiB
	Concurrency int   // parts in flight per upload, default 4

	HTTP HTTP
	Now  func() time.Time // for AbortStale, default time.Now
}

// HTTP configures the transport. Zero fields take their defaults.
type HTTP struct {
	Dial      time.Duration // connect, default 3 s
	TLS       time.Duration // handshake, default 5 s
	Header    time.Duration // from the last byte sent to the response's header, default 15 s
	Stall     time.Duration // longest pause within a body, either way, default 10 s
	Attempt   time.Duration // one request, plus one second per MiB; restarts while a large body progresses; default 10 s
	IdleConns int           // kept per host, default 256
	TLSConfig *tls.Config   // extra roots or client certificates
	// Roots, if set, replaces the trust roots of TLSConfig. A rejected certificate reloads it.
	Roots *reload.Files[reload.Authorities]
	// Proxy, if nil, is http.ProxyFromEnvironment.
	Proxy func(*http.Request) (*url.URL, error)
}

// Credentials are static keys.
type Credentials struct {
	AccessKey    string
	SecretKey    string
	SessionToken string
}

// IsZero reports whether the credentials are unset.
func (c Credentials) IsZero() bool { return c == Credentials{} }

// String returns the access key and omits the secrets.
func (c Credentials) String() string {
	if c.IsZero() {
		return "default chain"
	}
	return c.AccessKey + ":(secret)"
}

// GoString is like String, so that %#v omits the secrets too.
func (c Credentials) GoString() string { return c.String() }

// MarshalText is like String, so that JSON and YAML omit the secrets too.
func (c Credentials) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// WithDefaults returns c with the defaults filled in.
func (c Config) WithDefaults() Config {
	c.Prefix = strings.Trim(c.Prefix, "/")
	c.Endpoint = strings.TrimSuffix(c.Endpoint, "/")
	orDefault(&c.Region, "us-east-1")
	orDefault(&c.Checksum, ChecksumCRC32C)
	if c.Addressing == "" {
		c.Addressing = AddressVirtual
		if c.Endpoint != "" {
			c.Addressing = AddressPath
		}
	}
	orDefault(&c.PartSize, DefaultPartSize)
	orDefault(&c.SinglePut, DefaultSinglePut)
	orDefault(&c.Concurrency, 4)
	orDefault(&c.HTTP.Dial, 3*time.Second)
	orDefault(&c.HTTP.TLS, 5*time.Second)
	orDefault(&c.HTTP.Header, 15*time.Second)
	orDefault(&c.HTTP.Stall, 10*time.Second)
	orDefault(&c.HTTP.Attempt, 10*time.Second)
	orDefault(&c.HTTP.IdleConns, 256)
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

func orDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

// Valid checks a Config that has its defaults applied.
func (c Config) Valid() error {
	switch {
	case len(c.Bucket) < 3 || len(c.Bucket) > 63 || strings.ContainsAny(c.Bucket, "/?#%: "):
		return fmt.Errorf("invalid bucket name %q: use 3 to 63 characters of a-z, 0-9, dot and hyphen", c.Bucket)
	case strings.Contains(c.Prefix, "//"):
		return fmt.Errorf("prefix %q contains consecutive slashes: use single slashes", c.Prefix)
	case c.Checksum != ChecksumCRC32C && c.Checksum != ChecksumMD5:
		return fmt.Errorf("invalid checksum %q: choose %s or %s", c.Checksum, ChecksumCRC32C, ChecksumMD5)
	case c.Addressing != AddressPath && c.Addressing != AddressVirtual:
		return fmt.Errorf("invalid addressing %q: choose %s or %s", c.Addressing, AddressPath, AddressVirtual)
	case c.PartSize < MinPartSize:
		return fmt.Errorf("multipart upload part size %d is too small: S3 requires at least %d bytes", c.PartSize, MinPartSize)
	case c.SinglePut < MaxConditional:
		return fmt.Errorf("the size limit %d for single-request uploads is too small: conditional writes need at least %d bytes", c.SinglePut, MaxConditional)
	case c.Concurrency < 1:
		return fmt.Errorf("multipart upload concurrency must be positive, not %d", c.Concurrency)
	case c.Credentials.AccessKey == "" && !c.Credentials.IsZero(), c.Credentials.SecretKey == "" && !c.Credentials.IsZero():
		return fmt.Errorf("credentials: give both an access key and a secret key, or neither")
	}
	return errors.Join(c.validEndpoint(), c.validStorage())
}

func (c Config) validEndpoint() error {
	if c.Endpoint == "" {
		return nil
	}
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil:
		return fmt.Errorf("invalid endpoint: expected http://HOST:PORT or https://HOST: %w", err)
	case u.User != nil:
		return fmt.Errorf("endpoint: remove the user and password from the URL of host %s", u.Host)
	case u.Scheme != "http" && u.Scheme != "https", u.Host == "":
		return fmt.Errorf("invalid endpoint %q: expected http://HOST:PORT or https://HOST", c.Endpoint)
	case u.Path != "" || u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("invalid endpoint %q: remove the path, query and fragment", c.Endpoint)
	}
	return nil
}

// URL returns the bucket's URL without secrets, in the form that ParseURL accepts.
func (c Config) URL(driver string) string {
	q := url.Values{"driver": {driver}, "region": {c.Region}}
	for name, value := range c.optionalStrings() {
		if *value != "" {
			q.Set(name, *value)
		}
	}
	if c.Checksum != ChecksumCRC32C {
		q.Set("checksum", c.Checksum)
	}
	if c.SingleWriter {
		q.Set("single_writer", "true")
	}
	if (c.Addressing == AddressPath) != (c.Endpoint != "") {
		q.Set("addressing", c.Addressing)
	}
	// Colons and slashes are valid in a query (RFC 3986), and keep the endpoint readable.
	query := strings.NewReplacer("%3A", ":", "%2F", "/").Replace(q.Encode())
	u := url.URL{Scheme: "s3", Host: c.Bucket, Path: "/" + c.Prefix, RawQuery: query}
	return u.String()
}

// ParseURL parses s3://BUCKET/PREFIX?endpoint=...&region=...&driver=s3|minio, with the options in
// docs/operate/bucket.md, and applies the defaults. A URL must not contain credentials, because it
// is printed and logged.
func ParseURL(raw string) (c Config, driver string, err error) {
	if c, driver, err = ParseURLOptions(raw); err != nil {
		return Config{}, "", err
	}
	c = c.WithDefaults()
	return c, driver, c.Valid()
}

// ParseURLOptions is ParseURL without defaults or validation: omitted options stay empty, so
// that a driver can take them from the AWS environment.
func ParseURLOptions(raw string) (c Config, driver string, err error) {
	u, err := url.Parse(raw)
	if err != nil {
		return Config{}, "", fmt.Errorf("parse the bucket URL: %w", err)
	}
	if u.Scheme != "s3" {
		return Config{}, "", fmt.Errorf("bucket URL has the unsupported scheme %q: expected s3://BUCKET/PREFIX", u.Scheme)
	}
	if u.User != nil {
		return Config{}, "", fmt.Errorf("bucket URL for %s: remove the credentials and set s3.access_key and s3.secret_key instead", u.Hostname())
	}
	if u.Host == "" { // s3:/logs, s3:logs
		return Config{}, "", errors.New("bucket URL has no bucket name: write s3://BUCKET/PREFIX, with two slashes")
	}
	c = Config{Bucket: u.Host, Prefix: u.Path}
	driver = DriverS3
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Config{}, "", fmt.Errorf("parse the bucket URL: %w", err)
	}
	for name, values := range query {
		if len(values) != 1 {
			return Config{}, "", fmt.Errorf("bucket URL: option %s is given %d times", name, len(values))
		}
		if err := c.setOption(name, values[0], &driver); err != nil {
			return Config{}, "", err
		}
	}
	return c, driver, nil
}

// optionalStrings maps the URL options without a default value to their fields.
func (c *Config) optionalStrings() map[string]*string {
	return map[string]*string{
		"endpoint": &c.Endpoint, "profile": &c.Profile, "ca_bundle": &c.CABundle,
		"sse": &c.SSE, "sse_kms_key_id": &c.KMSKeyID, "storage_class": &c.StorageClass,
	}
}

func (c *Config) setOption(name, value string, driver *string) error {
	if field, ok := c.optionalStrings()[name]; ok {
		*field = value
		return nil
	}
	switch name {
	case "region":
		c.Region = value
	case "checksum":
		c.Checksum = value
	case "addressing":
		c.Addressing = value
	case "single_writer":
		if value != "true" && value != "false" {
			return fmt.Errorf("bucket URL: invalid single_writer %q: choose true or false", value)
		}
		c.SingleWriter = value == "true"
	case "driver":
		if value != DriverS3 && value != DriverMinio {
			return fmt.Errorf("bucket URL: invalid driver %q: choose %s or %s", value, DriverS3, DriverMinio)
		}
		*driver = value
	default:
		return fmt.Errorf("bucket URL: unknown option %q: the options are endpoint, region, driver, checksum, addressing, single_writer, profile, ca_bundle, sse, sse_kms_key_id and storage_class", name)
	}
	return nil
}
