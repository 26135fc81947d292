package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// DeleteTopics: v0-6.
//
//   - v4: flexible
//   - v5: error messages; a topic above the quota is rejected (KIP-599)
//   - v6: by name or by id (KIP-516); both at once is INVALID_REQUEST
func (s *Server) deleteTopics(c *call) response {
	req, _ := c.req.(*kmsg.DeleteTopicsRequest)
	ctx, cancel := context.WithTimeout(c.ctx, adminTimeout(req.TimeoutMillis))
	defer cancel()
	requested := req.Topics
	if req.Version < 6 {
		requested = nil
		for _, name := range req.TopicNames {
			t := kmsg.NewDeleteTopicsRequestTopic()
			t.Topic = new(name)
			requested = append(requested, t)
		}
	}
	resp := kmsg.NewPtrDeleteTopicsResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, 0, len(requested))
	code := codeNone
	for _, t := range requested {
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		rt.ErrorCode, rt.ErrorMessage = s.deleteTopic(ctx, c, &rt)
		c.audit(access.Topic, cmp.Or(orEmpty(rt.Topic), tiers.TopicID(rt.TopicID).String()), rt.ErrorCode)
		code = firstError(code, rt.ErrorCode)
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}

// deleteTopic deletes the topic that rt names and fills in its name and ID. A client without
// Describe learns neither whether a name exists nor the name that belongs to an ID.
func (s *Server) deleteTopic(ctx context.Context, c *call, rt *kmsg.DeleteTopicsResponseTopic) (code int16, msg *string) {
	id, byName := tiers.TopicID(rt.TopicID), rt.Topic != nil
	if byName && !id.IsZero() {
		return codeInvalidRequest, new("Specify a topic name or a topic ID, not both.")
	}
	t, exists := s.dir.TopicByID(id)
	if byName {
		t, exists = s.dir.Topic(*rt.Topic)
		t.Name = *rt.Topic
	} else if !exists || id.IsZero() {
		return codeUnknownTopicID, new("No topic has the ID " + id.String() + ".")
	}
	all := c.allowedByCluster(access.Delete)
	if !all && c.require(onTopic(access.Describe), t.Name) != codeNone {
		return codeTopicAuthorization, nil
	}
	rt.Topic = new(t.Name)
	switch {
	case !exists:
		return codeUnknownPartition, new("Topic " + t.Name + " does not exist.")
	case !all && c.authorize(t.Name) != codeNone:
		return codeTopicAuthorization, nil
	}
	rt.TopicID = t.ID
	if code, msg = c.admitMutation(len(t.Partitions), 5); code != codeNone {
		return code, msg
	}
	err := s.dir.DeleteTopic(ctx, t.ID)
	return codeOf(err), detail(err)
}
