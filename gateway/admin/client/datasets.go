package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
)

// DataSet describes one version of a set of keys for policies.
type DataSet struct {
	Name           string    `json:"name"`
	Version        int       `json:"version"`
	Keys           int       `json:"keys"` // distinct ones
	Bytes          int64     `json:"bytes"`
	PushedAt       time.Time `json:"pushed_at"`
	Topics         []string  `json:"topics"`          // topics whose policy reads it
	ShadowTopics   []string  `json:"shadow_topics"`   // topics whose shadow policy reads it
	RollbackTopics []string  `json:"rollback_topics"` // topics that would roll back to it

	Values bool `json:"values,omitempty"` // each key has a value
}

// PushDataSet streams a file with one key per line, and stores it as the next version of a data set.
// The encoding of the keys is "text", "hex" or "base64"; empty means text.
func (c *Client) PushDataSet(ctx context.Context, name string, keys io.Reader, encoding string) (DataSet, error) {
	return c.pushDataSet(ctx, name, keys, url.Values{"encoding": {encoding}})
}

// PushDataSetValues is PushDataSet for lines that consist of a key, a tab and a text of up to 255 bytes.
func (c *Client) PushDataSetValues(ctx context.Context, name string, rows io.Reader, encoding string) (DataSet, error) {
	return c.pushDataSet(ctx, name, rows, url.Values{"encoding": {encoding}, "values": {"true"}})
}

func (c *Client) pushDataSet(ctx context.Context, name string, lines io.Reader, q url.Values) (DataSet, error) {
	var out DataSet
	path := "/v1/datasets/" + url.PathEscape(name) + "?" + q.Encode()
	err := c.send(ctx, http.MethodPost, path, "application/octet-stream", io.NopCloser(lines), &out)
	return out, err
}

// MatchDataSet returns NAME@VERSION if pushing the lines would repeat the newest version of a data set, and
// otherwise "". It stores nothing.
func (c *Client) MatchDataSet(
	ctx context.Context, name string, lines io.Reader, encoding string, values bool,
) (string, error) {
	var out struct {
		Version string `json:"version"`
	}
	path := "/v1/datasets/" + url.PathEscape(name) + "/match?encoding=" + url.QueryEscape(encoding)
	if values {
		path += "&values=true"
	}
	err := c.send(ctx, http.MethodPost, path, "application/octet-stream", io.NopCloser(lines), &out)
	return out.Version, err
}

// DataSets lists all versions of all data sets, sorted by name and version.
func (c *Client) DataSets(ctx context.Context) ([]DataSet, error) {
	var out struct {
		DataSets []DataSet `json:"datasets"`
	}
	err := c.do(ctx, http.MethodGet, "/v1/datasets", nil, &out)
	return out.DataSets, err
}

// DeleteDataSet deletes NAME@VERSION. It fails with status 409 if a topic needs that version.
func (c *Client) DeleteDataSet(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodDelete, "/v1/datasets/"+url.PathEscape(name), nil, nil)
}
