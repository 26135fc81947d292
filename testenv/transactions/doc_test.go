// Package transactions tests transactions on a testenv.Node: the protocol, exactly-once applications, and their
// outcomes after compaction, a switch or a rebuild.
package transactions
