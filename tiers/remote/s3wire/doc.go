// Package s3wire implements remote.Bucket for S3-compatible stores: configuration, HTTP timeouts,
// error classification and multipart uploads. Packages s3 and minio supply the Client that sends
// individual requests, so both drivers behave identically. A Bucket is safe for concurrent use.
//
// Invariants:
//
//   - Every upload carries a checksum header. Without one, a store may publish a truncated body.
//     Trailers are not used, because many stores reject them.
//   - Each request is sent once. Retries belong to remote.WithRetry, which handles conditional
//     writes safely and repeats only the failed part of a multipart upload.
//   - A write that was sent but got no response returns ErrUnknownOutcome.
//   - Once Put, ReadAt or a failed Get returns, it no longer uses the caller's buffers and leaves
//     only idle connections.
//   - A listing that is truncated, repeated, unordered or outside its prefix is an error.
//   - No error, URL or printed configuration contains a secret.
package s3wire
