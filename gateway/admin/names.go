package admin

import "net/http"

// freeNames returns the path parameters for which Kafka allows any string.
func freeNames() []string { return []string{"group", "transaction"} }

// resolveNames replaces a hyphen in the path with the query parameter of the same name, if there is one.
// No escaping makes a path segment of an empty name, and browsers and ServeMux misread ".", ".." and "/".
func resolveNames(r *http.Request) {
	for _, name := range freeNames() {
		if r.PathValue(name) == "-" && r.URL.Query().Has(name) {
			r.SetPathValue(name, r.URL.Query().Get(name))
		}
	}
}
