package client

import (
	"context"
	"net/http"
)

// QuotaEntity selects the clients of a quota by user, client ID or both. A default stands for every name
// that has no quota of its own.
type QuotaEntity struct {
	User            string `json:"user,omitempty"`
	DefaultUser     bool   `json:"default_user,omitempty"`
	ClientID        string `json:"client_id,omitempty"`
	DefaultClientID bool   `json:"default_client_id,omitempty"`
}

// Quota holds the limits of an entity on each node. The keys are producer_byte_rate, consumer_byte_rate,
// bucket_read_byte_rate, request_percentage and controller_mutation_rate.
type Quota struct {
	Entity QuotaEntity        `json:"entity"`
	Limits map[string]float64 `json:"limits"`
}

// Quotas is the response of the quota routes.
type Quotas struct {
	Quotas []Quota `json:"quotas"` // in the order of their precedence
}

// QuotaChange is the request of PATCH /v1/quotas. A nil limit is removed, and those not listed stay.
type QuotaChange struct {
	Entity QuotaEntity         `json:"entity"`
	Limits map[string]*float64 `json:"limits"`
}

// Quotas lists all quotas, in the order of their precedence.
func (c *Client) Quotas(ctx context.Context) ([]Quota, error) {
	var out Quotas
	err := c.do(ctx, http.MethodGet, "/v1/quotas", nil, &out)
	return out.Quotas, err
}

// ChangeQuota sets or removes limits of one entity, and returns all quotas.
func (c *Client) ChangeQuota(ctx context.Context, change QuotaChange) ([]Quota, error) {
	var out Quotas
	err := c.do(ctx, http.MethodPatch, "/v1/quotas", change, &out)
	return out.Quotas, err
}
