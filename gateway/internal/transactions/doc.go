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
//
// # Slow commits
//
// EndTxn is held for up to 25 s, and then fails with the retriable CONCURRENT_TRANSACTIONS, although
// the commit still completes. If the coordinator fails, the node that takes over its groups delivers
// the remaining markers.
//
// # Commits after a rebuild
//
// The coordinator asks the leaders of all partitions for the producer's newest transaction, and logs
// its answer:
//
//   - A commit in every partition that has the transaction gives success.
//   - An abort, also by the rebuild, gives INVALID_PRODUCER_ID_MAPPING. librdkafka aborts, and a
//     Flink job fails.
//   - A later epoch of the producer gives PRODUCER_FENCED, which is fatal in librdkafka. Flink logs
//     it and continues.
//   - No trace, or markers that may contradict each other, give
//     TRANSACTIONAL_ID_AUTHORIZATION_FAILED, which is fatal in both.
//
// The first two cases are tested with Flink's Kafka connector 4.0.1, and the others follow its
// source and that of 5.0.0. While a partition is offline or the transaction is still open, the
// commit waits, and then fails with CONCURRENT_TRANSACTIONS.
//
// In the original protocol, the coordinator cannot determine the outcome after a day, or if the
// rebuild aborted records in one classic partition that may belong to a commit in another. Its
// answer relies on the clocks of the nodes and the database, and can be wrong after two rebuilds
// within a day.
//
// # Commits that outlive the database
//
// A commit with classic partitions is completed even if the control database is lost while it is
// under way, because the node that delivers its markers first syncs the decision to the file
// commit-decisions in its data directory. After rebuild --in-place, that node delivers the remaining
// markers under the transactional ID strandline-resumed-PRODUCER-NUMBER. The file has no group
// offsets, so the group reads the transaction's input again if the bucket lacks them.
//
// Any node can have such a decision, even one without a replica. Until every node has delivered its
// decisions, leaders keep the transactions that the database lacks open, and their log and /readyz
// name the nodes that they wait for. Five minutes after its own start, a leader aborts those
// transactions. A commit can therefore still be partial if its node starts later, and also if that
// node's disk is lost or the repair takes more than a day.
//
// The bucket lists the nodes once one of them has started at format level 3. Without that list, the
// leaders always wait the whole five minutes. Once every node has started, kafka-transactions
// find-hanging and abort end that wait sooner.
package transactions
