package s3wire

// Both SDKs decode almost any body with a status of success into a listing, and default what it lacks. An error
// document or a cut-off response would then be an empty last page, and the caller would take the objects for
// absent. The transport therefore checks each page before an SDK sees it.

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// The root elements of the listings.
const (
	objectListing = "ListBucketResult"
	uploadListing = "ListMultipartUploadsResult"
)

// maxPageBytes is several times a page of a thousand keys of the greatest length.
const maxPageBytes = 64 << 20

// checkPage receives and checks the response to a request for a listing, and keeps that to a request for a
// setting. Its error is transient.
func (f *flight) checkPage(resp *http.Response) error {
	if f.listing == "" && !f.setting || resp.StatusCode/100 != 2 {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxPageBytes))
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	if err != nil {
		return err
	}
	if f.setting {
		f.body = body
		return nil
	}
	if f.truncated, err = pageContinues(body, f.listing); err != nil {
		return fmt.Errorf("the response has status %d, but is not a listing: %w", resp.StatusCode, err)
	}
	return nil
}

// pageContinues reports whether another page follows. It fails unless body is a whole page of a listing.
func pageContinues(body []byte, root string) (bool, error) {
	var page struct {
		XMLName     xml.Name
		IsTruncated *string
		Code        string
		Error       *struct{ Code string }

		NextContinuationToken, NextMarker, NextKeyMarker string
	}
	decoder := xml.NewDecoder(bytes.NewReader(body))
	switch err := decoder.Decode(&page); {
	case errors.Is(err, io.EOF):
		return false, errors.New("it has no XML element")
	case err != nil:
		return false, err
	case page.XMLName.Local == "Error":
		return false, fmt.Errorf("it is the error %.80q", page.Code)
	case page.Error != nil:
		return false, fmt.Errorf("it contains the error %.80q", page.Error.Code)
	case !errors.Is(decoder.Decode(new(struct{})), io.EOF):
		return false, errors.New("it continues after its root element")
	case page.IsTruncated != nil: // this proves a listing, whatever the store calls the root
		truncated, err := strconv.ParseBool(strings.TrimSpace(*page.IsTruncated))
		if err != nil {
			return false, fmt.Errorf("IsTruncated is %.80q", *page.IsTruncated)
		}
		return truncated, nil
	case page.XMLName.Local != root:
		return false, fmt.Errorf("its root element is %.80q", page.XMLName.Local)
	}
	return page.NextContinuationToken+page.NextMarker+page.NextKeyMarker != "", nil
}
