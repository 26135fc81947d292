// Package client is the Go client of the admin API. Its types define the API's JSON and are shared
// with the server.
package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/bodyhook"
)

// maxResponse is the maximum size of a response, in bytes.
const maxResponse = 256 << 20

// Client calls the admin API of one node. It is safe for concurrent use.
type Client struct {
	base  string
	http  *http.Client
	token string
	err   error // invalid configuration, returned by every call
}

// New returns a client for address, which is HOST:PORT or a URL. A nil h selects
// http.DefaultClient. Some calls wait for uploads, so prefer context deadlines to a timeout in h.
func New(address string, h *http.Client) *Client {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	if h == nil {
		h = http.DefaultClient
	}
	return &Client{base: strings.TrimSuffix(address, "/"), http: h}
}

// Ready returns the node's readiness. A node that is not ready is not an error.
func (c *Client) Ready(ctx context.Context) (Health, error) {
	var h Health
	err := c.do(ctx, http.MethodGet, "/readyz", nil, &h)
	var p *Problem
	if errors.As(err, &p) && p.Status == http.StatusServiceUnavailable && h.Status != "" {
		return h, nil
	}
	return h, err
}

// Cluster returns the node's identity and status.
func (c *Client) Cluster(ctx context.Context) (out Cluster, err error) {
	return out, c.do(ctx, http.MethodGet, "/v1/cluster", nil, &out)
}

// Config returns the node's configuration.
func (c *Client) Config(ctx context.Context) ([]ConfigKey, error) {
	var out NodeConfig
	err := c.do(ctx, http.MethodGet, "/v1/config", nil, &out)
	return out.Config, err
}

// Topics lists all topics, sorted by name.
func (c *Client) Topics(ctx context.Context) ([]Topic, error) {
	var out Topics
	err := c.do(ctx, http.MethodGet, "/v1/topics", nil, &out)
	return out.Topics, err
}

// Topic describes a topic.
func (c *Client) Topic(ctx context.Context, name string) (out TopicDetail, err error) {
	return out, c.do(ctx, http.MethodGet, topicPath(name), nil, &out)
}

// CreateTopic creates a topic.
func (c *Client) CreateTopic(ctx context.Context, t NewTopic) (out Topic, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/topics", t, &out)
}

// AddPartitions increases a topic's partition count.
func (c *Client) AddPartitions(ctx context.Context, topic string, to PartitionCount) (out Topic, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/partitions", to, &out)
}

// DeleteTopic deletes a topic and its records, on local disk and in the bucket.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodDelete, topicPath(name), nil, nil)
}

// Configs lists the settings of a topic.
func (c *Client) Configs(ctx context.Context, topic string) ([]ConfigEntry, error) {
	var out Configs
	err := c.do(ctx, http.MethodGet, topicPath(topic)+"/configs", nil, &out)
	return out.Configs, err
}

// AlterConfigs changes topic settings. A nil value restores the default.
func (c *Client) AlterConfigs(ctx context.Context, topic string, changes map[string]*string) error {
	return c.do(ctx, http.MethodPatch, topicPath(topic)+"/configs", changes, nil)
}

// Segments lists the segments of a partition in both tiers.
func (c *Client) Segments(ctx context.Context, topic string, partition int32) ([]Segment, error) {
	var out Segments
	err := c.do(ctx, http.MethodGet, partitionPath(topic, partition)+"/segments", nil, &out)
	return out.Segments, err
}

// Roll closes the active segment of a partition, if it holds records.
func (c *Client) Roll(ctx context.Context, topic string, partition int32) error {
	return c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/roll", Wait{Wait: true}, nil)
}

// Copy uploads a partition's closed segments. With wait, it returns when they are in the bucket.
func (c *Client) Copy(ctx context.Context, topic string, partition int32, wait bool) error {
	return c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/copy", Wait{Wait: wait}, nil)
}

func topicPath(name string) string { return "/v1/topics/" + url.PathEscape(name) }

// namedPath returns the path and query of a route about a group or transactional ID. A name that cannot
// be a path segment goes into the query.
func namedPath(kind, name, rest string, query url.Values) string {
	segment := url.PathEscape(name)
	if name == "" || name == "." || name == ".." || name == "/" {
		segment, query[kind] = "-", []string{name}
	}
	return strings.TrimSuffix("/v1/"+kind+"s/"+segment+rest+"?"+query.Encode(), "?")
}

func partitionPath(topic string, p int32) string {
	return topicPath(topic) + "/partitions/" + strconv.Itoa(int(p))
}

// do sends a JSON request and decodes the response into out, if non-nil. An error status returns a
// *Problem, and still fills out if the body fits.
func (c *Client) do(ctx context.Context, method, path string, in, out any) error {
	if in == nil {
		return c.send(ctx, method, path, "", nil, out)
	}
	raw, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode the request body of %s %s: %w", method, path, err)
	}
	return c.send(ctx, method, path, "application/json", bytes.NewReader(raw), out)
}

// send is like do, for a body of any content type.
func (c *Client) send(ctx context.Context, method, path, kind string, body io.Reader, out any) (err error) {
	if c.err != nil {
		return c.err
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return fmt.Errorf("create a request for the admin API: %w", err)
	}
	bodyhook.Apply(req)
	if kind != "" {
		req.Header.Set("Content-Type", kind)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	path, _, _ = strings.Cut(path, "?") // errors omit the query, which can be long
	resp, err := c.http.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL, _, _ = strings.Cut(failed.URL, "?")
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("call the admin API: %w (set %s to the CA certificate)", err, CAFileVariable)
	}
	if err != nil && ctx.Err() != nil { // the caller gave up, so the address may well be right
		return fmt.Errorf("call the admin API: %w", err)
	}
	if err != nil {
		return fmt.Errorf("call the admin API: %w (check that the node is running, and set its address with --admin or STRANDLINE_ADMIN)", err)
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return fmt.Errorf("read the response to %s %s: %w", method, path, err)
	}
	if resp.StatusCode/100 == 2 {
		if text, ok := out.(*string); ok {
			*text = string(raw)
			return nil
		}
		if out == nil || len(raw) == 0 {
			return nil
		}
		if err := json.Unmarshal(raw, out); err != nil {
			return fmt.Errorf("decode the response to %s %s: %w (is %s the admin address of a node?)", method, path, err, c.base)
		}
		return nil
	}
	if out != nil {
		_ = json.Unmarshal(raw, out) // A 503 from /readyz has a regular body; a problem leaves out empty.
	}
	p := &Problem{Status: resp.StatusCode, Title: resp.Status}
	if err := json.Unmarshal(raw, p); err != nil {
		p.Detail = fmt.Sprintf("%s %s: %s", method, path, resp.Status)
		if bytes.Contains(raw, []byte("HTTPS server")) {
			p.Detail += " (the node uses TLS: prefix its address with https://)"
		}
	}
	p.Status = resp.StatusCode
	return p
}
