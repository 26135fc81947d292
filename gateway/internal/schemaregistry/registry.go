// Package schemaregistry reads schemas from a Confluent-compatible schema registry, and caches them compiled.
// It never writes to the registry, and its errors contain no credentials.
//
// Only an answer that names a missing schema, subject or version counts as such. Any other failure
// wraps field.ErrUnavailable, so that a wrong URL or password delays a pass instead of making it
// skip records.
package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr" //nolint:depguard // a separate module, without the Kafka protocol

	"github.com/strandline-io/strandline/plugins/field"
)

const (
	requestTimeout = 10 * time.Second
	failureLife    = time.Minute // how long an unknown or invalid schema is remembered
	cacheBytes     = 16 << 20    // of schema text; the cache is emptied when it has more
	entryBytes     = 1 << 10     // counted for each entry besides its text
)

// Config locates a registry.
type Config struct {
	URLs               string // comma-separated; the next is tried if one is unavailable
	Username, Password string
	Token              string

	Transport http.RoundTripper // nil: the default
	Now       func() time.Time  // nil: time.Now
}

// Valid checks the settings. Its errors do not repeat them.
func (c Config) Valid() error {
	if c.Token != "" && c.Username+c.Password != "" {
		return errors.New("set either a token or a username and password")
	}
	for _, text := range c.urls() {
		switch u, err := url.Parse(text); {
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery+u.Fragment != "":
			return errors.New("each URL must have the form http://HOST:PORT or https://HOST:PORT, with an optional path")
		case u.User != nil:
			return errors.New("a URL must not contain credentials: set the username and password separately")
		}
	}
	return nil
}

func (c Config) urls() []string {
	return strings.FieldsFunc(c.URLs, func(c rune) bool { return c == ',' || c == ' ' })
}

// Client is safe for concurrent use.
type Client struct {
	servers []*sr.Client
	now     func() time.Time

	mu     sync.Mutex
	cache  map[cacheKey]entry
	cached int // bytes
}

// cacheKey includes the subject, because each context of a registry has its own IDs.
type cacheKey struct {
	subject string
	id      field.ID
}

type entry struct {
	schema *field.Schema
	err    error
	at     time.Time
}

// New returns a client, or nil if c has no URL. It sends no request.
func New(c Config) (*Client, error) {
	if err := c.Valid(); err != nil || len(c.urls()) == 0 {
		return nil, err
	}
	options := []sr.ClientOpt{
		sr.UserAgent("strandline"),
		sr.HTTPClient(&http.Client{Timeout: requestTimeout, Transport: c.Transport}),
	}
	if c.Token != "" {
		options = append(options, sr.BearerToken(c.Token))
	} else if c.Username != "" {
		options = append(options, sr.BasicAuth(c.Username, c.Password))
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	client := &Client{now: c.Now, cache: map[cacheKey]entry{}}
	for _, address := range c.urls() {
		server, err := sr.NewClient(append(options, sr.URLs(address))...)
		if err != nil {
			return nil, err
		}
		client.servers = append(client.servers, server)
	}
	return client, nil
}

// Lookup returns Schema for one subject.
func (c *Client) Lookup(ctx context.Context, subject string) field.Lookup {
	return func(id field.ID) (*field.Schema, error) { return c.Schema(ctx, subject, id) }
}

// Schema returns the schema with an ID. The subject, which need not exist, selects the registry's context
// as it does for Confluent's deserializers. A nil Client has none.
func (c *Client) Schema(ctx context.Context, subject string, id field.ID) (*field.Schema, error) {
	if c == nil {
		return nil, errors.New("the record seems to have a schema ID, but schema_registry.url is not set")
	}
	c.mu.Lock()
	e, ok := c.cache[cacheKey{subject, id}]
	c.mu.Unlock()
	if ok && (e.err == nil || c.now().Sub(e.at) < failureLife) {
		return e.schema, e.err
	}
	var f fetch
	var schema *field.Schema
	err := c.ask(ctx, func(server *sr.Client) (err error) {
		f = fetch{api: server, seen: map[sr.SchemaReference]bool{}}
		schema, err = f.compile(ctx, subject, id)
		return err
	})
	if errors.Is(err, field.ErrUnavailable) {
		return nil, err
	}
	if err != nil {
		err = fmt.Errorf("schema %s: %w", id, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cached > cacheBytes {
		c.cache, c.cached = map[cacheKey]entry{}, 0
	}
	c.cache[cacheKey{subject, id}], c.cached = entry{schema, err, c.now()}, c.cached+entryBytes+f.bytes
	return schema, err
}

// Versions returns the usable schemas of a subject, including the soft-deleted ones, which old records
// may still have. A subject that does not exist has none.
func (c *Client) Versions(ctx context.Context, subject string) ([]*field.Schema, error) {
	var versions []sr.SubjectSchema
	err := c.ask(ctx, func(server *sr.Client) (err error) {
		versions, err = server.Schemas(sr.WithParams(ctx, sr.ShowDeleted), subject)
		return classify(err)
	})
	if errors.Is(err, field.ErrUnavailable) {
		return nil, err
	}
	var schemas []*field.Schema
	for _, v := range versions {
		switch schema, err := c.Schema(ctx, subject, field.ID{Number: int32(v.ID)}); {
		case errors.Is(err, field.ErrUnavailable):
			return nil, err
		case err == nil:
			schemas = append(schemas, schema)
		}
	}
	return schemas, nil
}

// All returns the usable schemas of all subjects.
func (c *Client) All(ctx context.Context) (schemas []*field.Schema, _ error) {
	var subjects []string
	err := c.ask(ctx, func(server *sr.Client) (err error) {
		subjects, err = server.Subjects(sr.WithParams(ctx, sr.ShowDeleted))
		return classify(err)
	})
	for i := 0; err == nil && i < len(subjects); i++ {
		var versions []*field.Schema
		versions, err = c.Versions(ctx, subjects[i])
		schemas = append(schemas, versions...)
	}
	return schemas, err
}

// Check reports whether the registry answers and accepts the credentials, by asking for schema 1. It
// need not exist.
func (c *Client) Check(ctx context.Context) error {
	err := c.ask(ctx, func(server *sr.Client) error {
		_, err := server.SchemaByID(ctx, 1)
		return classify(err)
	})
	if errors.Is(err, field.ErrUnavailable) {
		return err
	}
	return nil
}

var errUnknown = errors.New("the schema registry does not have it")

func classify(err error) error {
	const noSubject, noVersion, noSchema = 40401, 40402, 40403
	response, answered := errors.AsType[*sr.ResponseError](err)
	switch {
	case err == nil:
		return nil
	case !answered:
		return fmt.Errorf("%w: %w", field.ErrUnavailable, err)
	case response.ErrorCode == noSubject || response.ErrorCode == noVersion || response.ErrorCode == noSchema,
		response.StatusCode == http.StatusUnprocessableEntity:
		return errUnknown
	}
	// The body is left out, because a proxy may echo the request's credentials in it.
	return fmt.Errorf("%w: GET %s returned status %d; check the schema_registry settings",
		field.ErrUnavailable, response.URL, response.StatusCode)
}

// fetch reads one schema with its references.
type fetch struct {
	api        *sr.Client
	seen       map[sr.SchemaReference]bool
	references []field.File // each after those that it uses
	bytes      int
}

func (f *fetch) compile(ctx context.Context, subject string, id field.ID) (_ *field.Schema, err error) {
	var found sr.SubjectSchema
	switch {
	case id.GUID != [16]byte{}:
		found, err = f.api.SchemaByGUID(ctx, id.String())
		// An older registry has no such route, and a malformed value must not hold up every pass.
		if response, ok := errors.AsType[*sr.ResponseError](err); ok && response.StatusCode == http.StatusNotFound {
			_, err := f.api.SupportedTypes(ctx) // fails too if the URL is wrong
			return nil, cmp.Or(classify(err), errUnknown)
		}
	case id.Number < 0:
		return nil, errUnknown
	default:
		found, err = f.byNumber(ctx, subject, id)
	}
	if err != nil {
		return nil, classify(err)
	}
	format := map[sr.SchemaType]field.Format{
		sr.TypeAvro: field.Avro, sr.TypeProtobuf: field.Protobuf, sr.TypeJSON: field.JSON,
	}[found.Type]
	if err := f.addReferences(ctx, found); err != nil {
		return nil, err
	}
	file := field.File{Name: "schema-" + id.String(), Text: found.Schema.Schema}
	schema, err := field.Compile(format, file, f.references)
	if err != nil || found.SchemaRuleSet == nil {
		return schema, err
	}
	for _, rule := range found.SchemaRuleSet.DomainRules {
		if rule.Type == "ENCRYPT" && !rule.Disabled {
			schema.Encrypt(rule.Tags, append(f.references, file), cmp.Or(found.SchemaMetadata, &sr.SchemaMetadata{}).Tags)
		}
	}
	return schema, nil
}

// byNumber asks again without the subject if the registry rejects it, because a topic's schemas can be
// registered under any name.
func (f *fetch) byNumber(ctx context.Context, subject string, id field.ID) (found sr.SubjectSchema, _ error) {
	path := "/schemas/ids/" + id.String()
	err := f.api.Do(sr.WithParams(ctx, sr.Subject(subject)), http.MethodGet, path, nil, &found)
	response, answered := errors.AsType[*sr.ResponseError](err)
	if answered && (response.StatusCode == http.StatusForbidden || errors.Is(classify(err), errUnknown)) {
		err = f.api.Do(ctx, http.MethodGet, path, nil, &found)
	}
	return found, err
}

// qualify puts the subject of a reference into its parent's context, as in ":.context:subject".
func qualify(subject, parent string) string {
	if strings.HasPrefix(subject, ":.") || !strings.HasPrefix(parent, ":.") {
		return subject
	}
	name, _, _ := strings.Cut(parent[1:], ":")
	return ":" + name + ":" + subject
}

func (f *fetch) addReferences(ctx context.Context, of sr.SubjectSchema) error {
	f.bytes += len(of.Schema.Schema)
	for _, r := range of.References {
		if f.seen[r] {
			continue
		}
		if len(f.seen) == field.MaxReferences || f.bytes > field.MaxSchemaBytes || r.Subject == "" || r.Version < -1 {
			return errors.New("its references are invalid, too many or too large")
		}
		f.seen[r] = true
		found, err := f.api.SchemaByVersion(sr.WithParams(ctx, sr.ShowDeleted), qualify(r.Subject, of.Subject), r.Version)
		if err != nil {
			return fmt.Errorf("reference %s: %w", r.Name, classify(err))
		}
		if err := f.addReferences(ctx, found); err != nil {
			return err
		}
		f.references = append(f.references, field.File{Name: r.Name, Text: found.Schema.Schema})
	}
	return nil
}
