package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// deletionsAtOnce is how many topics of a request are deleted together.
const deletionsAtOnce = 16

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
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, len(requested))
	var deletions errgroup.Group
	deletions.SetLimit(deletionsAtOnce)
	admitted := map[tiers.TopicID]bool{}
	for i, t := range requested {
		rt := &resp.Topics[i]
		rt.Default()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		rt.ErrorCode, rt.ErrorMessage = s.admitDeletion(c, rt, admitted)
		if rt.ErrorCode == codeNone {
			admitted[rt.TopicID] = true
			deletions.Go(func() error {
				err := s.dir.DeleteTopic(ctx, rt.TopicID)
				rt.ErrorCode, rt.ErrorMessage = codeOf(err), detail(err)
				return nil
			})
		}
	}
	_ = deletions.Wait() // each topic has its own result
	code := codeNone
	for _, rt := range resp.Topics {
		c.audit(access.Topic, cmp.Or(orEmpty(rt.Topic), tiers.TopicID(rt.TopicID).String()), rt.ErrorCode)
		code = firstError(code, rt.ErrorCode)
	}
	return response{resp: resp, code: code}
}

// admitDeletion checks the deletion of the topic that rt names and fills in its name and ID. A client without
// Describe learns neither whether a name exists nor the name that belongs to an ID.
func (s *Server) admitDeletion(
	c *call, rt *kmsg.DeleteTopicsResponseTopic, admitted map[tiers.TopicID]bool,
) (code int16, msg *string) {
	id, byName := tiers.TopicID(rt.TopicID), rt.Topic != nil
	if byName && !id.IsZero() {
		return codeInvalidRequest, new("Specify a topic name or a topic ID, not both.")
	}
	t, exists := s.dir.TopicByID(id)
	if byName {
		t, exists = s.dir.Topic(*rt.Topic)
		t.Name = *rt.Topic
	} else if !exists || id.IsZero() || admitted[id] {
		return codeUnknownTopicID, new("No topic has the ID " + id.String() + ".")
	}
	all := c.allowedByCluster(access.Delete)
	if !all && c.require(onTopic(access.Describe), t.Name) != codeNone {
		return codeTopicAuthorization, nil
	}
	rt.Topic = new(t.Name)
	switch {
	case !exists || admitted[t.ID]:
		return codeUnknownPartition, new("Topic " + t.Name + " does not exist.")
	case !all && c.authorize(t.Name) != codeNone:
		return codeTopicAuthorization, nil
	}
	rt.TopicID = t.ID
	return c.admitMutation(len(t.Partitions), 5)
}
