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
//   - A listing that is truncated, repeated, unordered or outside its prefix is an error. So is a page
//     that is not a well-formed listing, whatever its status.
//   - No error, URL or printed configuration contains a secret.
//
// # Differences between stores
//
// The startup probe selects the features to use. Transient errors are retried, and never cause a
// fallback to weaker checksums or conditions.
//
//   - Checksums are CRC32C, or else MD5. Multipart uploads need a full-object CRC32C, which R2
//     lacks, or else use MD5 parts.
//   - Conditional writes use If-None-Match and If-Match. Ceph RGW and DigitalOcean Spaces need ETags
//     without quotes. MinIO accepts If-Match on a missing key, so an existence check precedes it
//     there.
//
// # Environment
//
// Options in the bucket URL take precedence over the environment. Both S3 drivers also follow
// HTTPS_PROXY, HTTP_PROXY, NO_PROXY, AWS_EC2_METADATA_DISABLED and
// AWS_IGNORE_CONFIGURED_ENDPOINT_URLS. Requests to loopback addresses and for instance or container
// credentials bypass the proxy.
//
// Temporary credentials are refreshed five minutes before they expire, and the shared AWS files are
// reread every five minutes. After a denied request, the node reloads its credentials and retries if
// they changed.
package s3wire
