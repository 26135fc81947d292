package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"

	"github.com/twmb/franz-go/pkg/sr" //nolint:depguard // a separate module, without the Kafka protocol

	"github.com/strandline-io/strandline/plugins/field"
)

// readiness is in Karapace's health report, at a depth that depends on its version.
var readiness = regexp.MustCompile(`"schema_registry_ready"\s*:\s*(true|false)`)

// ask sends a request to one server after another, until one is available. request classifies its error.
func (c *Client) ask(ctx context.Context, request func(*sr.Client) error) (err error) {
	for _, server := range c.servers {
		if err = request(server); errors.Is(err, errUnknown) {
			err = confirmUnknown(ctx, server, err, request)
		}
		if !errors.Is(err, field.ErrUnavailable) {
			break
		}
	}
	return err
}

// confirmUnknown checks an answer that something is missing, because Karapace gives that answer until it has
// loaded its schemas. Other registries have no such health report.
func confirmUnknown(ctx context.Context, server *sr.Client, unknown error, request func(*sr.Client) error) error {
	if reported, err := checkReady(ctx, server); err != nil || !reported {
		return cmp.Or(err, unknown)
	}
	return request(server) // it may have become ready since the first answer
}

// checkReady fails if a server is still loading its schemas. reported is false if it has no health report.
func checkReady(ctx context.Context, server *sr.Client) (reported bool, _ error) {
	var report []byte
	err := server.Do(ctx, http.MethodGet, "/_health", nil, &report)
	if response, answered := errors.AsType[*sr.ResponseError](err); answered {
		report = response.Raw
	} else if err != nil {
		return false, classify(err)
	}
	ready := readiness.FindSubmatch(report)
	if ready != nil && string(ready[1]) == "false" {
		return true, fmt.Errorf("%w: it is still loading its schemas", field.ErrUnavailable)
	}
	return ready != nil, nil
}
