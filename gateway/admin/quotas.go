package admin

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	// httpClientID is the client ID under which quotas apply to HTTP requests.
	httpClientID = "strandline-http"
	// maxQuotaWait leaves a request half of readTimeout to send its body.
	maxQuotaWait = readTimeout / 2
)

func (s *Server) quotaRoutes() []route {
	all := returns(client.Quotas{})
	return []route{
		{"GET /v1/quotas", scopeRead, s.listQuotas, "List quotas", nil, all},
		{"PATCH /v1/quotas", scopeAdmin, s.changeQuota, "Change quota", client.QuotaChange{}, all},
	}
}

func (s *Server) listQuotas(w http.ResponseWriter, r *http.Request) error {
	all, err := s.o.Quotas.List(r.Context())
	if err != nil {
		return err
	}
	out := client.Quotas{Quotas: make([]client.Quota, len(all))}
	for i, q := range all {
		out.Quotas[i] = client.Quota{Entity: client.QuotaEntity(q.Entity), Limits: map[string]float64{}}
		for kind, limit := range q.Limits {
			out.Quotas[i].Limits[string(kind)] = limit
		}
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) changeQuota(w http.ResponseWriter, r *http.Request) error {
	const op = "change quota"
	var in client.QuotaChange
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	if len(in.Limits) == 0 {
		return tiers.E(tiers.InvalidRequest, op, "", "limits must set or remove at least one quota")
	}
	change := quota.Change{Entity: quota.Entity(in.Entity), Limits: map[quota.Kind]*float64{}}
	for name, limit := range in.Limits {
		if !slices.Contains(quota.Kinds(), quota.Kind(name)) { // a misspelled removal must not succeed
			return tiers.E(tiers.InvalidRequest, op, "", "unknown quota %q: use one of %v", name, quota.Kinds())
		}
		change.Limits[quota.Kind(name)] = limit
	}
	if err := s.o.Quotas.Alter(r.Context(), false, change); err != nil {
		return err
	}
	return s.listQuotas(w, r)
}

func quotaClient(r *http.Request) quota.Client {
	return quota.ClientOf(stateOf(r).grant.Principal, httpClientID)
}

// awaitQuotas delays a request until its caller has repaid the debt of earlier ones. If that would take
// too long, it rejects the request before it has any effect.
func (s *Server) awaitQuotas(w http.ResponseWriter, r *http.Request, kinds ...quota.Kind) error {
	deadline := time.Now().Add(maxQuotaWait)
	for {
		changed := s.o.Quotas.Changed()
		var debt time.Duration
		var exceeded quota.Kind
		for _, kind := range kinds {
			if d := s.o.Quotas.Debt(quotaClient(r), kind); d > debt {
				debt, exceeded = d, kind
			}
		}
		if debt == 0 {
			return nil
		}
		if debt <= time.Until(deadline) {
			select {
			case <-time.After(debt): // even if others have run up new debt, or they could starve this request
				return nil
			case <-changed:
				continue
			case <-r.Context().Done():
			case <-s.life.Done():
			}
		}
		seconds := int(math.Ceil(debt.Seconds()))
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
		return tiers.E(tiers.Busy, "check quota", "",
			"user %s has exceeded its %s: retry in %d s, or see `strandline quota list`",
			quotaClient(r).User, exceeded, seconds)
	}
}

// chargePoll charges for the records of a poll.
func (s *Server) chargePoll(r *http.Request, o *partition.Owner, res partition.PollResult) {
	if !s.o.Quotas.Active() || len(res.Records) == 0 {
		return
	}
	view := o.View()
	var all, fromBucket int
	for _, record := range res.Records {
		size := recordBytes(record)
		all += size
		if view.InBucketOnly(record.Offset) {
			fromBucket += size
		}
	}
	s.o.Quotas.Charge(quotaClient(r), quota.Fetch, float64(all))
	if fromBucket > 0 {
		s.o.Quotas.Charge(quotaClient(r), quota.BucketRead, float64(fromBucket))
	}
}

// recordBytes approximates the uncompressed size of a record in a batch.
func recordBytes(r partition.Record) int {
	const framing = 8
	n := framing + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}
