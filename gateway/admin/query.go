package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// checkQuery rejects a request for a change if its handler would ignore a part of the query. Handlers read only the
// first value of a parameter that is not an array, and net/url drops the pairs that it cannot parse. Without its
// parameter, a request may delete more than was asked.
func (rt route) checkQuery(r *http.Request) error {
	const op = "read the query"
	method, _, declared := rt.split()
	if method == http.MethodGet {
		return nil
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return tiers.E(tiers.InvalidRequest, op, "", "%w; separate the parameters with & and percent-encode them", err)
	}
	for name, values := range query {
		if len(slices.Compact(values)) > 1 && !slices.Contains(strings.Split(declared, "&"), name+"=array") {
			return tiers.E(tiers.InvalidRequest, op, "", "the parameter %.40q takes one value, but has several", name)
		}
	}
	return nil
}
