package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// User is a SASL user.
type User struct {
	Name      string    `json:"name"`
	CreatedAt time.Time `json:"created_at"`
	ChangedAt time.Time `json:"changed_at"` // last password change
}

// Users is a list of users.
type Users struct {
	Users []User `json:"users"`
}

// NewUser is a request to create a user. It contains derived keys (RFC 5802), never the password.
type NewUser struct {
	Name string `json:"name"`
	Password
}

// Password holds the keys derived from a password for both hash functions.
type Password struct {
	SHA256 Keys `json:"sha256"`
	SHA512 Keys `json:"sha512"`
}

// Keys are derived from a password with Salt and Iterations. Bytes are base64 in JSON.
type Keys struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// Users lists the users, sorted by name.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	var out Users
	err := c.do(ctx, http.MethodGet, "/v1/users", nil, &out)
	return out.Users, err
}

// CreateUser creates a user.
func (c *Client) CreateUser(ctx context.Context, u NewUser) error {
	return c.do(ctx, http.MethodPost, "/v1/users", u, nil)
}

// SetPassword changes a user's password. Open connections are unaffected.
func (c *Client) SetPassword(ctx context.Context, name string, p Password) error {
	return c.do(ctx, http.MethodPut, userPath(name)+"/password", p, nil)
}

// DeleteUser deletes a user. The user's connections are closed at their next request.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodDelete, userPath(name), nil, nil)
}

func userPath(name string) string { return "/v1/users/" + url.PathEscape(name) }
