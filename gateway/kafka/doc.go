// Package kafka serves the Kafka protocol. Each API key has one file (00_produce.go, 01_fetch.go,
// ...) that documents its versions. kmsg encodes everything except Fetch responses, which send
// records directly from their read buffers.
//
// # Ownership
//
// A Server owns its listeners, connections, fetch sessions and memory budgets. Each connection has
// two goroutines: the reader splits the input into frames, and the handler processes them in order
// and writes the responses. The reader stays at most one frame ahead, so it detects a disconnect
// while a fetch waits. A request owns its buffer until the response, except that Produce passes its
// buffer to the logs.
//
// Produce is pipelined: the handler queues the batches and responds asynchronously. Any other
// request waits for all earlier ones.
//
// # Invariants
//
//   - Responses are sent in request order (T6).
//   - Every advertised version gets a valid response. Any other request closes the connection,
//     except for ApiVersions (T5, T7).
//   - Memory is allocated for bytes received, never for a declared size. Slow clients share half of
//     each budget.
//   - A SASL listener serves only ApiVersions and SASL requests before authentication.
//   - Every API declares its permission in the API table, and its handler checks it before acting.
//   - A waiting fetch does not poll; partitions notify it.
//   - A panic closes only the connection on which it occurred.
//   - Only authenticated nodes on an inter-node listener can fetch as replicas.
//
// # Transactions
//
// Transactions are not supported or advertised. A request for a transaction coordinator or a
// transactional producer ID fails with TRANSACTIONAL_ID_AUTHORIZATION_FAILED (53), the one error
// that no client retries.
package kafka
