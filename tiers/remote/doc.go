// Package remote defines the object store interface, the key layout and the segment metadata
// format. It also provides retries, rate limits, hedged reads and the chunk cache.
//
// Segment objects are immutable and their keys are never reused. The drivers are in packages s3,
// minio, dir and memory; buckettest is their conformance suite.
//
// # Read rules
//
// Package kafka enforces D9, and package partition D10 and L7.
//
// Remote segments are read and cached in chunks of 256 KiB. A chunk with a wrong checksum is not
// cached but downloaded once more, and a second mismatch fails the read.
//
//   - D1: Concurrent readers of a chunk or metadata object share one download. The download
//     continues if the readers cancel, and its result cannot be evicted from the cache for 2 s.
//   - D2: Cached chunks, cached segment metadata and downloads in progress together fit in
//     cache.bytes. Only a single oversized metadata object may exceed the part of the cache that is
//     reserved for metadata.
//   - D3: A chunk that is in use or prefetched is protected from cache eviction for 2 s after each
//     access and at most 30 s, or for 50 ms if all readers are waiting for memory. The cache evicts
//     consumed chunks first, then the chunks prefetched farthest ahead, which halves their reader's
//     read-ahead. Downloads of segment metadata use at most a quarter of the metadata cache.
//   - D4: Read-ahead starts at a consumer's second sequential read and continues across segments.
//     The read-ahead size doubles from 512 KiB to 16 MiB, and all readers together may use 75% of
//     the cache for it. It never exceeds what the reader consumes in 5 s.
//   - D5: Up to 16 downloads of up to 4 MiB run at once, and partitions take turns. Neither one
//     partition nor read-ahead may use more than 75% of these downloads.
//   - D6: The disk cache measures its size in file system blocks and verifies every read. The cache
//     leaves free twice disk.min_free_bytes (at least 64 MiB, at most 10% of the disk) plus four
//     seconds' worth of other writes, and shrinks when appends need space. An I/O error or a 2 s
//     stall disables the disk cache for a minute.
//   - D7: If a ranged GET of up to 4 MiB takes longer than both 250 ms and the p95 latency, one
//     duplicate (hedged) request is sent, unless a rate limit caused the delay. Hedged requests are
//     capped at 5 per second and 2% of requests.
//   - D8: A download that breaks or stalls for 10 s resumes with If-Match.
//   - D9: A fetch's max_bytes covers the whole response, including remote reads in progress. One
//     batch may exceed the limit (KIP-74).
//   - D10: A lookup by timestamp in the bucket reads one metadata object and the chunks of one or
//     two batches. The lookup is cancelled with its request and never blocks lookups on disk.
//
// # Traffic rules
//
// Every request to the bucket, including each retry and multipart part, passes the rate limiter
// before it is signed.
//
//   - L1: Rate limits apply only to objects under topics/, and never to deletions.
//   - L2: Traffic in any second exceeds the rate limit by at most 2% plus 64 KiB. A changed limit
//     also applies to requests that are already waiting.
//   - L3: Bandwidth that a request reserved but did not use returns to the rate limiter. Requests
//     that were never sent are not counted as cost.
//   - L4: Timeouts pause while a request waits for the rate limiter.
//   - L5: A 503 or 429 response halves the limit on concurrent requests, once per round of
//     requests, and pauses new requests. Without an upload rate limit, an upload of 1 MiB or more
//     that is slower than 256 KiB/s also halves the concurrency limit, down to 2. Every other
//     success raises the limit by 1/limit.
//   - L6: Each request that is sent counts toward exactly one price (write, read or delete) and one
//     line of strandline cost.
//   - L7: Uploads, deletions and control database updates have separate worker pools. Topics take
//     turns, and uploads that the control database has already recorded as started go first.
//
// # Design
//
//   - Rate limits apply to each HTTP request, because retries and multipart parts would otherwise
//     bypass them. The limiter is not x/time/rate, which requires bursts and does not wake waiters
//     when the rate changes.
//   - New requests pause when the store throttles, because even sequential requests can be rejected
//     hundreds of times per second.
//   - Drivers do not retry conditional writes. The retry of a successful write looks like a lost
//     race, so the caller reads the object back instead.
//   - A hedged read has its own retries, so that the two reads stay independent. A rate-limited
//     read is not hedged, because the duplicate would wait in the same queue.
//   - The cache is not otter (W-TinyLFU), which cannot pin entries: 64 readers that shared 4 MiB
//     downloaded everything five times.
//   - Cached offset indexes keep one entry per 32 KiB. Full indexes take 5 MiB per GiB of log, and
//     a remote read downloads 256 KiB anyway.
//
// # Concurrency and slow links
//
// A node has up to 16 writes, 64 reads and 16 deletions in flight. A 503 or 429 response from the
// store halves that, and pauses new requests for 100 ms to 3 s, or for Retry-After up to a minute.
//
// Segments over 32 MiB are uploaded in 16 MiB parts. A failed part is sent again on its own, up to
// six attempts. A transfer of 128 KiB or more times out only for lack of progress. The
// limit on concurrent uploads halves, down to 2, when an upload averages less than 256 KiB/s, and
// grows again with faster ones. Object-first writes and cluster metadata bypass it. Uploads that are
// still running 2 s after their topic was deleted are canceled.
package remote
