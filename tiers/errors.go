package tiers

import (
	"errors"
	"fmt"
	"strings"
)

// Kind classifies an error. Package gateway/kafka maps kinds to Kafka error codes, and
// gateway/admin maps them to HTTP statuses.
type Kind uint8

// Error kinds, each with the action that a client should take.
const (
	Other                    Kind = iota // unclassified: do not retry blindly
	OffsetOutOfRange                     // reset the position
	CorruptMessage                       // fix the batch, or read from another place
	UnknownTopicOrPartition              // create it, or refresh metadata
	NotLeader                            // refresh metadata and retry
	TimedOut                             // retry
	MessageTooLarge                      // send less, or raise max.message.bytes
	RecordListTooLarge                   // send less
	InvalidTopic                         // choose a legal name
	InvalidPartitions                    // choose a legal count
	InvalidReplicationFactor             // choose a legal factor
	InvalidReplicaAssignment             // choose legal nodes
	InvalidConfig                        // fix the setting
	InvalidRequest                       // fix the request
	InvalidTimestamp                     // fix the record's timestamp
	InvalidRecord                        // fix the record
	UnsupportedFormat                    // use record batch v2
	UnsupportedCompression               // use none, gzip, snappy, lz4 or zstd
	UnsupportedVersion                   // use another version or value
	OutOfOrderSequence                   // the producer lost a batch
	DuplicateSequence                    // the batch was written long ago
	InvalidProducerEpoch                 // a newer producer took over
	UnknownProducer                      // request a new producer ID
	TopicExists                          // choose another name
	FencedLeaderEpoch                    // refresh metadata
	UnknownLeaderEpoch                   // retry
	UnknownTopicID                       // refresh metadata
	InconsistentTopicID                  // refresh metadata
	OffsetNotAvailable                   // retry
	PolicyViolation                      // the operator forbids it
	StorageFailed                        // the disk failed: retry elsewhere, call the operator
	RemoteUnavailable                    // the object store cannot be reached: retry
	StaleFence                           // this node or log was replaced: nothing was changed
	Closed                               // the partition or node is stopping: refresh metadata and retry
	Conflict                             // concurrent modification: read again
	OffsetMetadataTooLarge               // commit with less metadata
	HistoryChanged                       // the partition was purged: restart from the log start
	OffsetMoved                          // the offset is only in the object store: the follower resumes after it
	NotEnoughReplicas                    // fewer replicas are in sync than min.insync.replicas: retry
	ReplicasTimedOut                     // written, but not replicated in time: retry
	Busy                                 // too many concurrent requests: retry later
	NotCoordinator                       // find the coordinator and retry
	UnknownMember                        // join the group again
	MemberIDRequired                     // rejoin with the member ID in the response
	FencedInstance                       // another consumer has this group.instance.id: give each its own
	IllegalGeneration                    // join the group again
	RebalanceInProgress                  // join the group again
	InconsistentProtocol                 // use a protocol that all members share
	InvalidSessionTimeout                // choose one within the node's limits
	InvalidGroupID                       // give the group a name
	GroupFull                            // start fewer consumers, or raise the limit
	GroupNotEmpty                        // stop its members first
	GroupNotFound                        // check the name
	GroupSubscribed                      // the group's members read the topic: stop them first
	UserNotFound                         // check the name
	UserExists                           // choose another name
	FencedMemberEpoch                    // give up all partitions and join the group again
	StaleMemberEpoch                     // retry with the epoch from the next heartbeat
	UnreleasedInstance                   // another consumer has this group.instance.id: stop it first
	UnsupportedAssignor                  // choose one that the node has
	InvalidRegex                         // fix the pattern
	InvalidTxnState                      // the request does not fit the transaction's state: abort it
	InvalidProducerIDMapping             // the transactional ID has expired: initialize the producer again
	InvalidTxnTimeout                    // choose one within the node's limits
	ConcurrentTransactions               // the previous transaction is still ending: retry
	ProducerFenced                       // another producer has the transactional ID, or the transaction timed out
	TransactionalIDNotFound              // check the name
)

var kindNames = [...]string{ //nolint:gochecknoglobals // Read only.
	"error", "offset out of range", "corrupt message", "unknown topic or partition", "not the leader", "timed out",
	"message too large", "record list too large", "invalid topic", "invalid partitions", "invalid replication factor",
	"invalid replica assignment", "invalid config", "invalid request", "invalid timestamp", "invalid record",
	"unsupported message format", "unsupported compression", "unsupported version", "out of order sequence",
	"duplicate sequence", "invalid producer epoch", "unknown producer", "topic already exists", "fenced leader epoch",
	"unknown leader epoch", "unknown topic id", "inconsistent topic id", "offset not available", "policy violation",
	"storage failed", "object store unavailable", "stale fence", "closed", "conflict",
	"offset metadata too large", "history changed", "offset moved to the object store",
	"not enough replicas in sync", "replication timed out", "busy",
	"not the coordinator", "unknown member", "member id required",
	"fenced instance", "illegal generation", "rebalance in progress", "inconsistent group protocol",
	"invalid session timeout", "invalid group id", "group is full", "group is not empty", "group not found",
	"group is subscribed to the topic", "user not found", "user already exists",
	"fenced member epoch", "stale member epoch", "instance id is in use", "unsupported assignor", "invalid regular expression",
	"invalid transaction state", "invalid producer id mapping", "invalid transaction timeout", "concurrent transactions",
	"producer fenced", "transactional id not found",
}

// String returns the kind's name. The admin API exposes these names, so they must not change.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Error describes a failed operation. Err is the cause and may be nil.
type Error struct {
	Op    string // the operation, such as "append"
	Place string // the affected partition, file or key
	Kind  Kind
	Err   error
}

// E returns an *Error whose cause is formatted by fmt.Errorf. An empty format means no cause.
func E(kind Kind, op, place, format string, args ...any) *Error {
	e := &Error{Op: op, Place: place, Kind: kind}
	if format != "" {
		e.Err = fmt.Errorf(format, args...)
	}
	return e
}

// Error returns "op place: kind: cause". It omits empty parts, and a kind that the cause already
// states or implies.
func (e *Error) Error() string {
	head := strings.TrimSpace(e.Op + " " + e.Place)
	parts := make([]string, 0, 3)
	if head != "" {
		parts = append(parts, head)
	}
	if e.Err == nil || e.Kind != Other && !e.Kind.impliedByCause() && !statesKind(e.Err, e.Kind) {
		parts = append(parts, e.Kind.String())
	}
	if e.Err != nil {
		parts = append(parts, e.Err.Error())
	}
	return strings.Join(parts, ": ")
}

// impliedByCause reports whether k is so specific that any cause restates it, as "there is no such
// topic" restates UnknownTopicOrPartition. The cause of such an error must name the problem, and
// not only the remedy.
func (k Kind) impliedByCause() bool {
	switch k {
	case OffsetOutOfRange, UnknownTopicOrPartition, UnknownTopicID, InvalidTopic, InvalidPartitions,
		InvalidReplicationFactor, InvalidReplicaAssignment, InvalidGroupID, GroupNotEmpty:
		return true
	default:
		return false
	}
}

// statesKind reports whether err has kind k, or has its name as one part of the message.
func statesKind(err error, k Kind) bool {
	return KindOf(err) == k || strings.Contains(": "+err.Error()+": ", ": "+k.String()+": ")
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Unlabeled gives err a kind without adding the kind's name to its text. Use it where the kind only
// determines how clients react, and would misstate the cause.
func Unlabeled(kind Kind, err error) error { return unlabeled{err, kind} }

type unlabeled struct {
	error
	kind Kind
}

func (u unlabeled) Unwrap() error { return &Error{Kind: u.kind, Err: u.error} }

// KindOf returns the kind of the outermost Error in err's chain that has one,
// Other if there is none.
func KindOf(err error) Kind {
	for err != nil {
		var e *Error
		if !errors.As(err, &e) {
			return Other
		}
		if e.Kind != Other {
			return e.Kind
		}
		err = e.Err
	}
	return Other
}
