// Package transactions coordinates Kafka transactions. docs/guide/transactions.md describes them for users.
//
// One database commit decides a transaction. Markers then carry the decision to the partitions: first
// in one WAL entry for all object-first ones, and then through the leaders of the classic ones. An abort
// goes to both at once. The group offsets are stored with that entry if there is one, and otherwise with
// the decision.
//
// Every request locks the row of its transactional ID and applies a transition of package txnstate.
// Partition leaders and group coordinators therefore use the database directly, and a new coordinator
// has nothing to load.
//
// The coordinator of an ID is the node that holds the ID's slot, as for a group. It serves the
// producer's requests, enforces the timeout and resumes the delivery of markers.
//
// # Rules
//
//   - X1: A batch is appended only while its transaction lists the partition and has no marker there.
//   - X2: A marker ends only its own transaction, however often and however late it arrives.
//   - X3: EndTxn succeeds only after every participant has replicated the marker.
//   - X4: The last stable offset passes a transaction only once its marker is below the high
//     watermark.
//   - X5: A group's offsets are not stable while a transaction that has staged them is active.
//   - X6: No transaction spans a seal.
//   - X7: A transaction that has lost its marker is ended by the partition's leader: with the outcome
//     in the bucket if there is one, and otherwise with an abort. It never joins a later transaction.
//   - X8: A commit that has reached one partition reaches all, even if the database is lost meanwhile.
//     See resume.go and roster.go.
//   - X9: After a rebuild, a repeated commit succeeds only if it had committed, and is reported as
//     aborted only if it was. See outcome.go.
//   - X10: Group offsets, lags and producers show no transaction's effect before its WAL entry is
//     durable. See durable.go.
package transactions
