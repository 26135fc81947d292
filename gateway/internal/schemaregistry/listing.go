package schemaregistry

import (
	"context"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/sr" //nolint:depguard // a separate module, without the Kafka protocol

	"github.com/strandline-io/strandline/plugins/field"
)

// AllIDs returns the numbers and GUIDs of all schemas in all contexts, including the soft-deleted ones.
func (c *Client) AllIDs(ctx context.Context) (map[field.ID]bool, error) {
	var l listing
	err := c.ask(ctx, func(server *sr.Client) error {
		if _, err := checkReady(ctx, server); err != nil {
			return err
		}
		l = listing{ids: map[field.ID]bool{}, subjects: map[string]bool{}}
		return classify(l.read(sr.WithParams(ctx, sr.ShowDeleted), server))
	})
	if err != nil {
		return nil, err
	}
	return l.ids, nil
}

// listing collects the IDs of one server.
type listing struct {
	ids      map[field.ID]bool
	subjects map[string]bool
}

// read takes what it can from the list of schemas, which not every registry has, and then reads
// the remaining subjects one by one.
func (l *listing) read(ctx context.Context, server *sr.Client) error {
	subjects, err := server.Subjects(ctx)
	if err == nil {
		err = l.readPages(ctx, server)
	}
	if err != nil {
		return err
	}
	for _, subject := range subjects {
		if l.subjects[subject] {
			continue
		}
		versions, err := server.Schemas(ctx, subject)
		if err != nil {
			return err
		}
		l.add(versions)
	}
	return nil
}

// readPages stops at an empty or a repeated page, because Confluent's registry chooses the size of a
// page, and Karapace ignores the offset.
func (l *listing) readPages(ctx context.Context, server *sr.Client) error {
	var previous sr.SubjectSchema // the first of its page
	for offset := 0; ; {
		page, err := server.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix(":*:"), sr.Offset(offset)))
		if r, ok := errors.AsType[*sr.ResponseError](err); ok && offset == 0 && isRefusal(r.StatusCode) {
			return nil
		}
		if err != nil || len(page) == 0 || page[0].Subject == previous.Subject && page[0].Version == previous.Version {
			return err
		}
		l.add(page)
		previous, offset = page[0], offset+len(page)
	}
}

// isRefusal reports whether a status means that repeating the request will not help.
func isRefusal(status int) bool {
	return status/100 == 4 && status != http.StatusTooManyRequests || status == http.StatusNotImplemented
}

func (l *listing) add(versions []sr.SubjectSchema) {
	for _, v := range versions {
		l.subjects[v.Subject], l.ids[field.ID{Number: int32(v.ID)}] = true, true
		if guid, err := hex.DecodeString(strings.ReplaceAll(v.GUID, "-", "")); err == nil && len(guid) == 16 {
			l.ids[field.ID{GUID: [16]byte(guid)}] = true
		}
	}
}
