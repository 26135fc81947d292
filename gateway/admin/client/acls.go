package client

import (
	"context"
	"net/http"
)

// ACL allows or denies an operation to a Kafka principal. The enumerations have Kafka's names. Responses
// use lower case with hyphens, and requests may use any case with or without separators.
type ACL struct {
	ResourceType string `json:"resource_type"` // topic, group, cluster or transactional-id
	PatternType  string `json:"pattern_type"`  // literal or prefixed; empty selects literal
	Name         string `json:"name"`          // the literal * matches every resource of the type
	Principal    string `json:"principal"`     // User:NAME, or User:* for everyone
	Host         string `json:"host"`          // an IP address, a CIDR block or *; empty selects *
	Operation    string `json:"operation"`     // such as read, write, describe-configs or all
	Permission   string `json:"permission"`    // allow or deny; empty selects allow
}

// ACLList is the request and the response of the routes that change ACLs.
type ACLList struct {
	ACLs []ACL `json:"acls"`
}

// ACLStatus is the response of GET /v1/acls.
type ACLStatus struct {
	Enforced bool  `json:"enforced"` // acls.enable of the node that responded
	ACLs     []ACL `json:"acls"`
}

// ACLs lists all ACLs, in the order of their creation.
func (c *Client) ACLs(ctx context.Context) (out ACLStatus, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/acls", nil, &out)
	return out, err
}

// CreateACLs stores the ACLs that do not exist yet, or none if one is invalid. It returns them in their
// canonical form.
func (c *Client) CreateACLs(ctx context.Context, acls ...ACL) ([]ACL, error) {
	var out ACLList
	err := c.do(ctx, http.MethodPost, "/v1/acls", ACLList{acls}, &out)
	return out.ACLs, err
}

// DeleteACLs deletes exactly these ACLs, and returns those that existed.
func (c *Client) DeleteACLs(ctx context.Context, acls ...ACL) ([]ACL, error) {
	var out ACLList
	err := c.do(ctx, http.MethodPost, "/v1/acls/delete", ACLList{acls}, &out)
	return out.ACLs, err
}
