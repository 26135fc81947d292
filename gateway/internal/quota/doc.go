// Package quota limits the rates of clients, with the entities and the precedence of Kafka's client
// quotas. It stores the quotas and accounts for their use. The Kafka server and the admin API apply
// the delays that it returns.
//
// All quotas are in one document of the control database, which reaches the bucket before a change is
// acknowledged. Requests read an immutable copy, so they never wait for I/O, and a node without
// quotas pays one atomic load.
//
// Each node accounts for its own requests, as a Kafka broker does. An account is a token bucket that
// may go into debt: a request is charged once its cost is known, and the client then waits until the
// debt is repaid. Kafka's sliding window would instead let a new client use ten seconds of its byte
// rate at once.
//
// Request time is an estimate: 50 µs for each request, plus up to 100 ms of elapsed time for the
// APIs that produce, fetch, list offsets or describe topics. Waiting for records or acknowledgements
// is free.
//
// A node tracks 100,000 active users and client IDs. Beyond that, new ones share the default that
// applies to them.
//
// # Above a quota
//
//   - A Kafka response has a throttle time, and the node ignores the connection for that long
//     (KIP-219). The request quota delays a client by at most 1 s at a time. A byte quota delays it
//     by the time that the request's own bytes take at that rate, plus at most two minutes. As in
//     Kafka, a connection's first Produce request is served at once.
//   - A fetch response holds as many bytes as the quota allows in a quarter of a second, or one
//     batch. Responses are empty until the connection's turn, and throttle it for at most 1 s each.
//     The bucket quota delays a consumer only while it has nothing to read from disk.
//   - Creating or deleting topics and partitions fails with THROTTLING_QUOTA_EXCEEDED, which admin
//     clients retry (KIP-599). Older clients are only delayed, and automatic creation waits.
//   - The next HTTP request waits for up to 15 s. If that is not enough, it gets status 429 with
//     Retry-After and has no effect. Only the byte rates apply: to the body of a produce request, to
//     the uncompressed records of a poll, and to the bucket reads of polls and searches. The bucket
//     quota delays all of that user's polls.
package quota
