package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// FindCoordinator: v0-6.
//
// A group or transactional ID is coordinated by the node that holds its slot; while that node is
// offline, the error is COORDINATOR_NOT_AVAILABLE (15). Share groups fail with INVALID_REQUEST.
//
//   - v1: key type, error message
//   - v3: flexible
//   - v4: several keys (KIP-699)
//   - v6: share groups
func (s *Server) findCoordinator(c *call) response {
	if s.stale() {
		return response{hangUp: true, code: codeNotLeader}
	}
	req, _ := c.req.(*kmsg.FindCoordinatorRequest)
	resp := kmsg.NewPtrFindCoordinatorResponse()
	resp.Version = req.Version
	if req.Version < 4 {
		f := s.coordinator(c, req, req.CoordinatorKey)
		resp.ErrorCode, resp.ErrorMessage = f.ErrorCode, f.ErrorMessage
		resp.NodeID, resp.Host, resp.Port = f.NodeID, f.Host, f.Port
		return response{resp: resp, code: f.ErrorCode}
	}
	code := codeNone
	resp.Coordinators = make([]kmsg.FindCoordinatorResponseCoordinator, 0, len(req.CoordinatorKeys))
	for _, key := range req.CoordinatorKeys {
		f := s.coordinator(c, req, key)
		code = firstError(code, f.ErrorCode)
		resp.Coordinators = append(resp.Coordinators, f)
	}
	return response{resp: resp, code: code}
}

// The kinds of coordinators.
const (
	groupCoordinator       int8 = 0
	transactionCoordinator int8 = 1
)

func (s *Server) coordinator(c *call, req *kmsg.FindCoordinatorRequest, key string) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key, out.NodeID, out.Port, out.ErrorMessage = key, -1, -1, new("")
	kind := groupCoordinator
	if req.Version >= 1 {
		kind = req.CoordinatorType
	}
	switch {
	case kind != groupCoordinator && kind != transactionCoordinator:
		out.ErrorCode, out.ErrorMessage = codeInvalidRequest, new("Only group and transaction coordinators are supported.")
	case kind == transactionCoordinator && s.transactions == nil:
		out.ErrorCode, out.ErrorMessage = codeTransactionalID, new("Transactions are not supported by this control database.")
	case kind == transactionCoordinator && c.authorizeTransaction(access.Describe, key) != codeNone:
		out.ErrorCode, out.ErrorMessage = codeTransactionalID, nil
	case kind == groupCoordinator && c.authorize(key) != codeNone:
		out.ErrorCode, out.ErrorMessage = codeGroupAuthorization, nil
	default:
		holder, ok := s.groups.Holder(key)
		at := s.places(c.conn.listener).find(holder)
		if !ok || at == nil {
			out.ErrorCode, out.ErrorMessage = codeCoordinatorNotAvailable, new("The coordinator is offline; retry.")
			break
		}
		out.NodeID, out.Host, out.Port = int32(at.id), at.host, at.port
	}
	return out
}
