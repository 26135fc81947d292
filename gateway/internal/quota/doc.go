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
package quota
