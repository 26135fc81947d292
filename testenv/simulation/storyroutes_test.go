package simulation

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// routesOutsideStories has the admin routes, other than GET, that no operation uses. Each is named by its summary
// in the OpenAPI document.
var routesOutsideStories = map[string][]string{
	"it changes nothing": {
		"Search records", "Compare data set", "Explain compaction", "Explain retention module", "Explain rules",
		"Preview policy push", "Preview switch override", "Forecast policy",
	},
	"it affects no record, offset or object of a topic": {
		"Create ACLs", "Delete ACLs", "Create user", "Set password", "Delete user", "Change quota", "Change bucket limits",
		"Settle erase request",
	},
	"not an operation yet: stories begin at the newest format level": {"Raise format level"},
	"not an operation yet: the policies of stories are rules and compaction modules without data sets": {
		"Delete policy", "Push data set", "Delete data set", "Confirm compaction", "Roll back retention policy",
	},
	"not an operation yet: the clients of stories use the Kafka protocol": {
		"Produce to topic", "Produce to partition", "Set consumer progress", "Delete consumer progress",
	},
	"not an operation yet: the ledger has no rule for deleted offsets in the trash": {
		"Delete group",
	},
}

// The routes that count as operations are those that succeed in a story, so no list of them can be outdated.
func TestStoriesAccountForEveryRoute(t *testing.T) {
	var requests []*http.Request
	for _, line := range []string{
		"cluster classic: merge redact verify sweep reset-group begin force-abort drain replace-node elect switch trim " +
			"purge erase erase-by-field delete undo consume import empty-trash rebuild",
		"single classic: trim repair-all",
		"single object-first: roll-back promote-in-place",
		"single loss: add-partition accept-loss",
	} {
		requests = append(requests, checkPlot(t, parsePlot(t, line), false).requests...)
	}
	var document struct {
		Paths map[string]map[string]struct{ Summary string }
	}
	directed(t, func(w *world, a, _, _ *machine) {
		resp, err := (&http.Client{Transport: w.transport()}).Get("http://" + a.adminAddress() + "/v1/openapi.json")
		w.must(err)
		defer resp.Body.Close()
		w.must(json.NewDecoder(resp.Body).Decode(&document))
	})
	if t.Failed() {
		return
	}
	excepted := map[string]bool{}
	for _, summaries := range routesOutsideStories {
		for _, summary := range summaries {
			excepted[summary] = true
		}
	}
	for path, methods := range document.Paths {
		delete(methods, "get")
		for method, route := range methods {
			pattern, mux := strings.ToUpper(method)+" "+path, http.NewServeMux()
			mux.Handle(pattern, http.NotFoundHandler())
			used := slices.ContainsFunc(requests, func(r *http.Request) bool {
				_, matched := mux.Handler(r)
				return matched == pattern
			})
			if used == excepted[route.Summary] {
				t.Errorf("%q (%s) must be either in this test's stories or in routesOutsideStories", route.Summary, pattern)
			}
			delete(excepted, route.Summary)
		}
	}
	for summary := range excepted {
		t.Errorf("routesOutsideStories has %q, which is no route", summary)
	}
}
