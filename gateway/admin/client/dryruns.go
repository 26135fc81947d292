package client

// Each of these dry runs fails with the error with which the node would refuse the action, and changes nothing.
// Releases up to 0.6.0 lack their routes; see LacksRoute.

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
)

// LacksRoute reports whether a request has failed because the node that was asked, or the one to which it was
// forwarded, runs a release without its route. It can also be true for a missing erase receipt or sweep.
func LacksRoute(err error) bool {
	p, ok := errors.AsType[*Problem](err)
	if !ok {
		return false
	}
	// An earlier release passes on its peer's response, which has no kind.
	unmatched := p.Status == http.StatusNotFound && (p.Kind == "" || p.Kind == "not found")
	return unmatched || p.Status == http.StatusMethodNotAllowed
}

// PreviewDeleteTopic is the dry run of DeleteTopic and DeleteTopicToFreeSpace.
func (c *Client) PreviewDeleteTopic(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodGet, topicPath(name)+"/deletion-preview", nil, nil)
}

// PreviewDeleteGroup is the dry run of DeleteGroup.
func (c *Client) PreviewDeleteGroup(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodGet, groupPath(id, "/deletion-preview"), nil, nil)
}

// PreviewDeleteOffsets is the dry run of DeleteOffsets.
func (c *Client) PreviewDeleteOffsets(ctx context.Context, id string, topics ...string) error {
	path := namedPath("group", id, "/offsets/deletion-preview", url.Values{"topic": topics})
	return c.do(ctx, http.MethodGet, path, nil, nil)
}

// PreviewDeleteUser is the dry run of DeleteUser.
func (c *Client) PreviewDeleteUser(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodGet, userPath(name)+"/deletion-preview", nil, nil)
}

// PreviewRaiseFormatLevel is the dry run of RaiseFormatLevel.
func (c *Client) PreviewRaiseFormatLevel(ctx context.Context, level int) error {
	return c.do(ctx, http.MethodGet, "/v1/cluster/format-level/preview?level="+strconv.Itoa(level), nil, nil)
}

// PreviewPushPolicy is the dry run of PushPolicyWith.
func (c *Client) PreviewPushPolicy(ctx context.Context, module []byte, signature, settings string, replace bool) error {
	return c.sendModule(ctx, "/v1/policies/preview?"+pushQuery(signature, settings, replace), module, nil)
}

// OverridePreview is the result of PreviewOverride.
type OverridePreview struct {
	Discarded []OffsetRange `json:"discarded"` // as in SwitchStatus
}

// PreviewOverride is the dry run of Switch with SwitchReseal or SwitchForcePhase2. s.DryRun must not be set.
func (c *Client) PreviewOverride(ctx context.Context, topic string, s Switch) (out OverridePreview, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/switch/preview", s, &out)
}
