// Package switching starts switches to object-first storage, and keeps trying those that open
// transactions delay. The broker takes a switch through its phases once it has begun.
//
// No transaction spans a seal, and Flink does not write an aborted transaction again, so a switch has to
// find a moment without transactions. An attempt drains the topic: it keeps new transactions out for a
// limited time, and waits for the others. A request that finds transactions is stored as an
// intent, and the controller makes all attempts. It drains one topic at a time and pauses in
// between, so the producers that a drain has held get their turn before the next one.
//
// A switch cannot be undone, so a cancellation that succeeds must be final. The controller marks the
// intent before it begins the switch, and a marked intent cannot be canceled.
//
// A drain ends within 5 s if its node fails. The cluster also aims its attempts at commits that
// recur, such as Flink's checkpoints, and then normally needs two checkpoint intervals. During a
// drain, the node holds each AddPartitionsToTxn request for up to 4 s before it returns
// CONCURRENT_TRANSACTIONS, so that clients with few retries outlast it.
package switching
