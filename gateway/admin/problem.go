package admin

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

const problemType = "application/problem+json"

// statuses maps error kinds to HTTP statuses. 503 marks errors that a retry may resolve.
func statuses() map[tiers.Kind]int {
	return map[tiers.Kind]int{
		tiers.Other:                    http.StatusInternalServerError,
		tiers.OffsetOutOfRange:         http.StatusBadRequest,
		tiers.CorruptMessage:           http.StatusInternalServerError,
		tiers.UnknownTopicOrPartition:  http.StatusNotFound,
		tiers.NotLeader:                http.StatusServiceUnavailable,
		tiers.TimedOut:                 http.StatusGatewayTimeout,
		tiers.MessageTooLarge:          http.StatusRequestEntityTooLarge,
		tiers.RecordListTooLarge:       http.StatusRequestEntityTooLarge,
		tiers.InvalidTopic:             http.StatusBadRequest,
		tiers.InvalidPartitions:        http.StatusBadRequest,
		tiers.InvalidReplicationFactor: http.StatusBadRequest,
		tiers.InvalidReplicaAssignment: http.StatusBadRequest,
		tiers.InvalidConfig:            http.StatusBadRequest,
		tiers.InvalidRequest:           http.StatusBadRequest,
		tiers.InvalidTimestamp:         http.StatusBadRequest,
		tiers.InvalidRecord:            http.StatusBadRequest,
		tiers.UnsupportedFormat:        http.StatusBadRequest,
		tiers.UnsupportedCompression:   http.StatusBadRequest,
		tiers.UnsupportedVersion:       http.StatusBadRequest,
		tiers.OutOfOrderSequence:       http.StatusConflict,
		tiers.DuplicateSequence:        http.StatusConflict,
		tiers.InvalidProducerEpoch:     http.StatusConflict,
		tiers.UnknownProducer:          http.StatusConflict,
		tiers.TopicExists:              http.StatusConflict,
		tiers.FencedLeaderEpoch:        http.StatusConflict,
		tiers.UnknownLeaderEpoch:       http.StatusConflict,
		tiers.UnknownTopicID:           http.StatusNotFound,
		tiers.InconsistentTopicID:      http.StatusConflict,
		tiers.OffsetNotAvailable:       http.StatusServiceUnavailable,
		tiers.PolicyViolation:          http.StatusForbidden,
		tiers.StorageFailed:            http.StatusServiceUnavailable,
		tiers.RemoteUnavailable:        http.StatusServiceUnavailable,
		tiers.StaleFence:               http.StatusServiceUnavailable,
		tiers.Closed:                   http.StatusServiceUnavailable,
		tiers.Conflict:                 http.StatusConflict,
		tiers.OffsetMetadataTooLarge:   http.StatusRequestEntityTooLarge,
		tiers.HistoryChanged:           http.StatusConflict,
		tiers.OffsetMoved:              http.StatusConflict,
		tiers.NotEnoughReplicas:        http.StatusServiceUnavailable,
		tiers.ReplicasTimedOut:         http.StatusServiceUnavailable,
		tiers.Busy:                     http.StatusTooManyRequests,
		tiers.NotCoordinator:           http.StatusServiceUnavailable,
		tiers.UnknownMember:            http.StatusConflict,
		tiers.MemberIDRequired:         http.StatusConflict,
		tiers.FencedInstance:           http.StatusConflict,
		tiers.IllegalGeneration:        http.StatusConflict,
		tiers.RebalanceInProgress:      http.StatusConflict,
		tiers.InconsistentProtocol:     http.StatusConflict,
		tiers.InvalidSessionTimeout:    http.StatusBadRequest,
		tiers.InvalidGroupID:           http.StatusBadRequest,
		tiers.GroupFull:                http.StatusConflict,
		tiers.GroupNotEmpty:            http.StatusConflict,
		tiers.GroupNotFound:            http.StatusNotFound,
		tiers.GroupSubscribed:          http.StatusConflict,
		tiers.UserNotFound:             http.StatusNotFound,
		tiers.UserExists:               http.StatusConflict,
		tiers.FencedMemberEpoch:        http.StatusConflict,
		tiers.StaleMemberEpoch:         http.StatusConflict,
		tiers.UnreleasedInstance:       http.StatusConflict,
		tiers.UnsupportedAssignor:      http.StatusBadRequest,
		tiers.InvalidRegex:             http.StatusBadRequest,
		tiers.InvalidTxnState:          http.StatusConflict,
		tiers.InvalidProducerIDMapping: http.StatusConflict,
		tiers.InvalidTxnTimeout:        http.StatusBadRequest,
		tiers.ConcurrentTransactions:   http.StatusServiceUnavailable,
		tiers.ProducerFenced:           http.StatusConflict,
		tiers.TransactionalIDNotFound:  http.StatusNotFound,
	}
}

// problem is an HTTP error that has no tiers.Kind.
type problem struct {
	status        int
	title, detail string
}

func (p problem) Error() string { return p.detail }

// fail writes err as a problem response.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	if p := (problem{}); errors.As(err, &p) {
		writeProblem(w, p.status, p.title, p.detail)
		return
	}
	kind := tiers.KindOf(err)
	status, ok := statuses()[kind]
	if !ok {
		status = http.StatusInternalServerError
	}
	if status >= http.StatusInternalServerError {
		s.o.Log.Warn("admin request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	p := client.Problem{Type: "about:blank", Status: status, Detail: err.Error(), Kind: kind.String(), Retryable: retryable(kind, status)}
	p.Outcome = outcomeOf(err)
	p.TrashGap = refusedGap(err)
	if kind == tiers.HistoryChanged {
		p.Type = client.HistoryChanged
	}
	if part, ok := errors.AsType[*partialWrite](err); ok {
		p.Records, p.Retryable = part.records, false // a retry would duplicate the written records
	}
	sendProblem(w, p)
}

// retryable reports whether the same request may succeed later.
func retryable(kind tiers.Kind, status int) bool {
	switch status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return kind == tiers.HistoryChanged
}

func writeProblem(w http.ResponseWriter, status int, kind, detail string) {
	sendProblem(w, client.Problem{Type: "about:blank", Status: status, Detail: detail, Kind: kind})
}

func sendProblem(w http.ResponseWriter, p client.Problem) {
	p.Title, p.Detail = http.StatusText(p.Status), human.Abridge(p.Detail)
	raw, err := json.Marshal(p)
	if err != nil { // unreachable: the value has only strings and numbers
		raw = []byte("{}")
	}
	w.Header().Set("Content-Type", problemType)
	write(w, p.Status, raw)
}
