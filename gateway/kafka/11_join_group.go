package kafka

import (
	"bytes"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/groups/classic"
)

// JoinGroup: v0-9.
//
// The response comes when all members have joined, within their rebalance timeout. Responses are
// sent in request order, so later requests on the connection wait too. Clients use a separate
// connection for their group.
//
//   - v1: rebalance timeout; v0 uses the session timeout
//   - v4: a member without an id gets MEMBER_ID_REQUIRED (79) with a new id, and rejoins with it
//     (KIP-394)
//   - v5: static members (KIP-345)
//   - v6: flexible
//   - v7: protocol type
//   - v8: reason, ignored
//   - v9: a restarted leader may skip the assignment (KIP-814)
func (s *Server) joinGroup(c *call) response {
	req, _ := c.req.(*kmsg.JoinGroupRequest)
	group, j := req.Group, joinOf(c, req)
	c.releaseFrame()
	ctx, cancel := c.waitContext()
	defer cancel()

	resp := kmsg.NewPtrJoinGroupResponse()
	resp.Version = req.Version
	resp.Members = []kmsg.JoinGroupResponseMember{}
	resp.Protocol, resp.MemberID = new(""), j.Member
	if req.Version >= 7 {
		resp.Protocol = nil
	}
	if resp.ErrorCode = c.authorize(group); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	got, err := s.groups.Join(ctx, group, j)
	if got.Member != "" {
		resp.MemberID = got.Member
	}
	if err != nil {
		resp.ErrorCode = groupCode(err)
		return response{resp: resp, code: resp.ErrorCode, cause: err}
	}
	resp.Generation, resp.ProtocolType, resp.Protocol = got.Generation, new(got.ProtocolType), new(got.Protocol)
	resp.LeaderID, resp.SkipAssignment = got.Leader, got.Skip
	for _, m := range got.Members {
		rm := kmsg.NewJoinGroupResponseMember()
		rm.MemberID, rm.InstanceID, rm.ProtocolMetadata = m.Member, orNil(m.Instance), orNone(m.Metadata)
		resp.Members = append(resp.Members, rm)
	}
	return response{resp: resp}
}

// maxName limits the part of a client ID that is included in a member ID. The node also stores the
// IDs of clients that never rejoin.
const maxName = 255

// joinOf copies the parts of a request that the group retains.
func joinOf(c *call, req *kmsg.JoinGroupRequest) classic.Join {
	j := classic.Join{
		Member:       req.MemberID,
		ClientID:     clientID(c.frame.body),
		Host:         "/" + hostOf(c.conn.nc.RemoteAddr()),
		Session:      time.Duration(req.SessionTimeoutMillis) * time.Millisecond,
		ProtocolType: req.ProtocolType,
		IDFirst:      req.Version >= 4,
		CanSkip:      req.Version >= 9,
	}
	j.Rebalance = j.Session
	if req.Version >= 1 {
		j.Rebalance = time.Duration(max(0, req.RebalanceTimeoutMillis)) * time.Millisecond
	}
	name := j.ClientID
	if req.Version >= 5 {
		if j.Instance = orEmpty(req.InstanceID); j.Instance != "" {
			name = j.Instance
		}
	}
	j.NewID = strings.ToValidUTF8(name[:min(len(name), maxName)], "") + "-" + uuid.NewString()
	for _, p := range req.Protocols {
		j.Protocols = append(j.Protocols, classic.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	return j
}

// orNone returns b, or an empty slice instead of nil, which a client may treat as a missing value.
func orNone(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// identityOf returns the identity of a dynamic or static member.
func identityOf(member string, instance *string) classic.Identity {
	return classic.Identity{Member: member, Instance: orEmpty(instance)}
}
