package s3wire

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// errWrongRegion marks faults that require another region setting. It matches remote.ErrDenied.
var errWrongRegion = fmt.Errorf("%w: wrong region", remote.ErrDenied)

// ErrNotReady accompanies remote.ErrUnavailable if the store responded with status 503, as MinIO does while it
// starts. The address is then not at fault.
var ErrNotReady = errors.New("the store is not ready")

// notReadyError adds ErrNotReady to an error without changing its text.
type notReadyError struct{ error }

func (e notReadyError) Unwrap() []error { return []error{e.error, ErrNotReady} }

// NoCredentials is the Fault code for a request that was not sent because no credentials were
// found.
const NoCredentials = "NoCredentials"

// errRejected is a response that matches no remote error.
var errRejected = errors.New("request rejected")

// byCode maps the error codes of AWS S3, MinIO, versitygw and other stores. It returns nil for an
// unknown code.
func byCode(code string) error {
	switch code {
	case "NoSuchKey", "NoSuchUpload", "NoSuchVersion":
		return remote.ErrNotFound
	case "NoSuchBucket":
		return remote.ErrNoBucket
	case "PreconditionFailed":
		return remote.ErrPrecondition
	case "ConditionalRequestConflict", "OperationAborted":
		return remote.ErrConflict
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "Throttling", "ThrottlingException", "RequestLimitExceeded",
		"RequestThrottled", "RequestThrottledException", "TooManyRequests", "TooManyRequestsException", "BandwidthLimitExceeded", "ServiceUnavailable":
		return remote.ErrThrottled
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "TemporaryRedirect", "IllegalLocationConstraintException", "InvalidRegion", "IncorrectEndpoint":
		return errWrongRegion
	case "AccessDenied", "AllAccessDisabled", "AccountProblem", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken",
		"TokenRefreshRequired", "RequestTimeTooSkewed", "NotSignedUp", "XAdminUserNotFound", NoCredentials:
		return remote.ErrDenied
	case "QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull":
		return remote.ErrFull
	case "InvalidRange", "RequestedRangeNotSatisfiable":
		return remote.ErrRange
	case "BadDigest", "InvalidDigest", "XAmzContentChecksumMismatch", "XAmzContentSHA256Mismatch":
		return remote.ErrChecksum
	case "InternalError", "RequestTimeout", "RequestTimeoutException", "IncompleteBody", "ServerBusy":
		return remote.ErrUnavailable
	case "KeyTooLongError", "XMinioInvalidObjectName", "ObjectNameTooLong":
		return remote.ErrBadKey
	}
	return nil
}

func byStatus(status int) error {
	switch status {
	case http.StatusNotFound:
		return remote.ErrNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		return remote.ErrDenied
	case http.StatusConflict:
		return remote.ErrConflict
	case http.StatusPreconditionFailed:
		return remote.ErrPrecondition
	case http.StatusRequestedRangeNotSatisfiable:
		return remote.ErrRange
	case http.StatusTooManyRequests:
		return remote.ErrThrottled
	case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return errWrongRegion
	case http.StatusRequestTimeout:
		return remote.ErrUnavailable
	}
	if status >= http.StatusInternalServerError && status != http.StatusNotImplemented {
		return remote.ErrUnavailable
	}
	return errRejected
}

// classify maps f to a remote error by its code, or else by its status.
func classify(f Fault) error {
	if f.Code == "AccessDenied" && strings.Contains(f.Message, "quota is reached") {
		return remote.ErrFull // Garage has no code for its quotas of bytes and objects
	}
	if err := byCode(f.Code); err != nil {
		return err
	}
	return byStatus(f.Status)
}

// effect describes how a request changes the store, and thus what a lost response implies.
type effect uint8

const (
	reads  effect = iota // no change
	writes               // repeating it gives the same state
	swaps                // conditional: a retry may fail because the first attempt succeeded
)

// fail converts a driver's error into a remote error. ctx is the caller's context, and f describes
// the request on the wire.
func (b *Bucket) fail(ctx context.Context, op, key string, e effect, f *flight, err error) error {
	fault := b.client.Fault(err)
	place := b.place(key)
	// A success with a truncated body counts as a lost response.
	if fault.Code == "" && (fault.Status == 0 || fault.Status/100 == 2) {
		return noResponse(ctx, op, place, e, f, err)
	}
	class := classify(fault)
	// So does a 400 that lost its code, which may have been a transient one such as RequestTimeout.
	if fault.Status == http.StatusBadRequest && errors.Is(class, errRejected) && f.cause(nil) != nil {
		return noResponse(ctx, op, place, e, f, err)
	}
	cfg := b.cfg
	cfg.Checksum = b.checksum()
	detail := describe(fault, cfg)
	if e == swaps && fault.Status == http.StatusNotImplemented {
		detail = "501 " + fault.Code + ": conditional writes are not implemented"
	}
	if fault.Status == http.StatusServiceUnavailable && errors.Is(class, remote.ErrUnavailable) {
		class = notReadyError{class}
	}
	open := errors.Is(class, remote.ErrUnavailable) || errors.Is(class, remote.ErrThrottled)
	if e == swaps && open && fault.Status >= http.StatusInternalServerError {
		// A proxy may have timed out after the store applied the write.
		class = fmt.Errorf("%w: %w", remote.ErrUnknownOutcome, class)
	}
	if r, ok := b.client.(credentialReloader); ok && errors.Is(class, remote.ErrDenied) && fault.Code != NoCredentials && r.ReloadCredentials(ctx, f.began) {
		class = fmt.Errorf("%w: %w: the request used credentials that have since been rotated", remote.ErrUnavailable, class)
	}
	return remote.RetryAfter(failf(op, place, "%w: %s", class, detail), f.retryAfter())
}

// credentialReloader is a Client whose credentials can rotate.
type credentialReloader interface {
	// ReloadCredentials reports whether the credentials have changed since began.
	ReloadCredentials(ctx context.Context, began time.Time) bool
}

// failf is like remote.Fail for a formatted error.
func failf(op, place, format string, args ...any) error {
	return remote.Fail(op, place, fmt.Errorf(format, args...))
}

// noResponse returns the error for a request that got no response.
func noResponse(ctx context.Context, op, place string, e effect, f *flight, err error) error {
	cause := f.cause(err)
	open := e != reads && f.reachedStore()
	class := remote.ErrUnavailable
	if open {
		class = fmt.Errorf("%w: %w", remote.ErrUnknownOutcome, remote.ErrUnavailable)
	}
	switch {
	case ctx.Err() != nil && open:
		return failf(op, place, "%w: %w", remote.ErrUnknownOutcome, ended(ctx))
	case ctx.Err() != nil:
		return remote.Fail(op, place, ended(ctx))
	case errors.Is(cause, errLocal):
		return remote.Fail(op, place, cause)
	case errors.Is(cause, context.DeadlineExceeded):
		return failf(op, place, "%w: request timed out", class)
	}
	return failf(op, place, "%w: %v", class, cause)
}

// ended returns the context's error together with its cause.
func ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// describe formats the store's response, followed by the remedy if one is known.
func describe(f Fault, c Config) string {
	text := f.Code
	if f.Status != 0 {
		text = fmt.Sprintf("%d %s", f.Status, f.Code)
	}
	if message := strings.TrimSuffix(f.Message, "."); message != "" && !restatesCode(f.Code, message) {
		text += ": " + message
	}
	if remedy := advice(f, c); remedy != "" {
		text += "; " + remedy
	}
	return text
}

// restatesCode reports whether the store's message adds nothing to its error code.
func restatesCode(code, message string) bool {
	switch code {
	case "NoSuchBucket", "NoSuchKey", "InvalidAccessKeyId", "SignatureDoesNotMatch":
		return true
	}
	return strings.EqualFold(strings.ReplaceAll(message, " ", ""), code)
}

func advice(f Fault, c Config) string {
	class := classify(f)
	switch {
	case errors.Is(class, errWrongRegion) && f.Region != "" && f.Region != c.Region:
		return fmt.Sprintf("set region=%s instead of %s in the bucket URL", f.Region, c.Region)
	case errors.Is(class, errWrongRegion):
		return fmt.Sprintf("the store rejected region %s: set region= in the bucket URL, and check the endpoint", c.Region)
	case errors.Is(class, remote.ErrNoBucket):
		return "check the bucket name and endpoint"
	case f.Code == "InvalidObjectState":
		return "the object is archived; restore it and exclude the prefix from archiving"
	case f.Code == NoCredentials:
		return "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set s3.access_key and s3.secret_key, or attach an IAM role"
	case f.Code == "RequestTimeTooSkewed":
		return "synchronize this machine's clock"
	case f.Code == "AccessDenied" && errors.Is(class, remote.ErrDenied):
		return "check the credentials' permissions, and add sse= to the bucket URL if the bucket policy requires encryption"
	case errors.Is(class, remote.ErrDenied):
		return "check the credentials"
	case errors.Is(class, errRejected) && c.Checksum == ChecksumCRC32C && mentionsChecksum(f):
		return "if the store lacks CRC32C support, add checksum=md5 to the bucket URL"
	}
	return ""
}

func mentionsChecksum(f Fault) bool {
	return strings.Contains(strings.ToLower(f.Code+" "+f.Message), "checksum") || f.Status == http.StatusNotImplemented
}
