package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// Codes of the Kafka protocol that handlers use directly.
const (
	codeNone                    int16 = 0
	codeUnknown                 int16 = -1
	codeUnknownPartition        int16 = 3
	codeLeaderNotAvailable      int16 = 5
	codeNotLeader               int16 = 6
	codeTimedOut                int16 = 7
	codeMetadataTooLarge        int16 = 12
	codeInvalidTopic            int16 = 17
	codeInvalidRequiredAcks     int16 = 21
	codeCoordinatorNotAvailable int16 = 15
	codeNotCoordinator          int16 = 16
	codeInvalidGroupID          int16 = 24
	codeTopicAuthorization      int16 = 29
	codeGroupAuthorization      int16 = 30
	codeClusterAuthorization    int16 = 31
	codeUnsupportedMechanism    int16 = 33
	codeIllegalSASLState        int16 = 34
	codeUnsupportedVersion      int16 = 35
	codeInvalidAssignment       int16 = 39
	codeInvalidRequest          int16 = 42
	codeUnsupportedFormat       int16 = 43
	codeTransactionalID         int16 = 53
	codeSecurityDisabled        int16 = 54
	codeStorage                 int16 = 56
	codeNoLogDir                int16 = 57
	codeAuthenticationFailed    int16 = 58
	codeGroupNotFound           int16 = 69
	codeSessionNotFound         int16 = 70
	codeSessionEpoch            int16 = 71
	codeFencedEpoch             int16 = 74
	codeOffsetNotAvailable      int16 = 78
	codeNoPreferredLeader       int16 = 80
	codeNoEligibleLeader        int16 = 83
	codeElectionNotNeeded       int16 = 84
	codeNoReassignment          int16 = 85
	codeInvalidRecord           int16 = 87
	codeResourceNotFound        int16 = 91
	codeDuplicateResource       int16 = 92
	codeBadCredential           int16 = 93
	codeUnknownTopicID          int16 = 100
	codeInconsistentTopicID     int16 = 103
	codeSessionTopicID          int16 = 106
	codeMismatchedEndpoint      int16 = 114
	codeUnsupportedEndpoint     int16 = 115
	codeRebootstrap             int16 = 129
)

// codeOfKind maps an error kind to a protocol code. An unreachable store is KAFKA_STORAGE_ERROR
// (56), which clients retry. A replaced or closing log makes clients refresh their metadata.
func codeOfKind(k tiers.Kind) (code int16, ok bool) {
	if int(k) >= len(kindCodes()) {
		return codeUnknown, false
	}
	code = kindCodes()[k]
	return code, code != 0
}

// kindOfCode maps another node's error code to the first kind that has it.
func kindOfCode(code int16) tiers.Kind {
	return tiers.Kind(max(0, slices.Index(kindCodes(), code)))
}

func kindCodes() []int16 {
	return []int16{
		tiers.Other:                    codeUnknown,
		tiers.OffsetOutOfRange:         1,
		tiers.CorruptMessage:           2,
		tiers.UnknownTopicOrPartition:  codeUnknownPartition,
		tiers.NotLeader:                codeNotLeader,
		tiers.TimedOut:                 codeTimedOut,
		tiers.MessageTooLarge:          10,
		tiers.RecordListTooLarge:       18,
		tiers.InvalidTopic:             codeInvalidTopic,
		tiers.InvalidPartitions:        37,
		tiers.InvalidReplicationFactor: 38,
		tiers.InvalidReplicaAssignment: codeInvalidAssignment,
		tiers.InvalidConfig:            40,
		tiers.InvalidRequest:           codeInvalidRequest,
		tiers.InvalidTimestamp:         32,
		tiers.InvalidRecord:            codeInvalidRecord,
		tiers.UnsupportedFormat:        codeUnsupportedFormat,
		tiers.UnsupportedCompression:   76,
		tiers.UnsupportedVersion:       codeUnsupportedVersion,
		tiers.OutOfOrderSequence:       45,
		tiers.DuplicateSequence:        46,
		tiers.InvalidProducerEpoch:     47,
		tiers.UnknownProducer:          59,
		tiers.TopicExists:              36,
		tiers.FencedLeaderEpoch:        codeFencedEpoch,
		tiers.UnknownLeaderEpoch:       75,
		tiers.UnknownTopicID:           codeUnknownTopicID,
		tiers.InconsistentTopicID:      codeInconsistentTopicID,
		tiers.OffsetNotAvailable:       codeOffsetNotAvailable,
		tiers.PolicyViolation:          44,
		tiers.StorageFailed:            codeStorage,
		tiers.RemoteUnavailable:        codeStorage,
		tiers.StaleFence:               codeNotLeader,
		tiers.Closed:                   codeNotLeader,
		tiers.Conflict:                 95,
		tiers.OffsetMetadataTooLarge:   codeMetadataTooLarge,
		tiers.HistoryChanged:           codeNotLeader,
		tiers.OffsetMoved:              109,
		tiers.NotEnoughReplicas:        19,
		tiers.ReplicasTimedOut:         20,
		tiers.Busy:                     89,
		tiers.NotCoordinator:           codeNotCoordinator,
		tiers.UnknownMember:            25,
		tiers.MemberIDRequired:         79,
		tiers.FencedInstance:           82,
		tiers.IllegalGeneration:        22,
		tiers.RebalanceInProgress:      27,
		tiers.InconsistentProtocol:     23,
		tiers.InvalidSessionTimeout:    26,
		tiers.InvalidGroupID:           codeInvalidGroupID,
		tiers.GroupFull:                81,
		tiers.GroupNotEmpty:            68,
		tiers.GroupNotFound:            codeGroupNotFound,
		tiers.GroupSubscribed:          86,
		tiers.UserNotFound:             codeResourceNotFound,
		tiers.UserExists:               codeDuplicateResource,
		tiers.FencedMemberEpoch:        110,
		tiers.UnreleasedInstance:       111,
		tiers.UnsupportedAssignor:      112,
		tiers.StaleMemberEpoch:         113,
		tiers.InvalidRegex:             128,
		tiers.InvalidTxnState:          codeInvalidTxnState,
		tiers.InvalidProducerIDMapping: 49,
		tiers.InvalidTxnTimeout:        50,
		tiers.ConcurrentTransactions:   codeConcurrentTransactions,
		tiers.ProducerFenced:           codeProducerFenced,
		tiers.TransactionalIDNotFound:  105,
	}
}

// codeOf returns the protocol code for an error. As in Kafka, a wait for replicas that runs out of
// time is REQUEST_TIMED_OUT (7), because the ISR may well be large enough.
func codeOf(err error) int16 {
	if err == nil {
		return codeNone
	}
	k := tiers.KindOf(err)
	expired := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	if expired && (k == tiers.Other || k == tiers.ReplicasTimedOut) {
		k = tiers.TimedOut
	}
	code, _ := codeOfKind(k)
	return code
}

// groupCode is codeOf for group APIs. Members retry only NOT_COORDINATOR (16) and
// COORDINATOR_NOT_AVAILABLE (15), so transient errors map to those.
func groupCode(err error) int16 {
	code := codeOf(err)
	switch code {
	case codeNotLeader:
		return codeNotCoordinator
	case codeTimedOut, codeStorage:
		return codeCoordinatorNotAvailable
	}
	return code
}

// codeName names a code for metrics.
func codeName(code int16) string {
	var e *kerr.Error
	if err := kerr.ErrorForCode(code); errors.As(err, &e) {
		return e.Message
	}
	return "NONE"
}

// orEmpty dereferences a nullable string.
func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// orNil converts an empty string to null.
func orNil(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// detail returns the message for an error, or nil if there is none.
func detail(err error) *string {
	if err == nil {
		return nil
	}
	return new(human.Abridge(err.Error()))
}
