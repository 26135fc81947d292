package kafka

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListConfigResources: v0-1. No group, logger or client metrics subscription has settings of its
// own, so only topics and brokers are listed. An empty list of types selects all.
//
//   - v0: only client metrics subscriptions (KIP-1000)
//   - v1: any type (KIP-1142)
func (s *Server) listConfigResources(c *call) response {
	req, _ := c.req.(*kmsg.ListConfigResourcesRequest)
	resp := kmsg.NewPtrListConfigResourcesResponse()
	resp.Version, resp.ConfigResources = req.Version, []kmsg.ListConfigResourcesResponseConfigResource{}
	resp.ErrorCode = c.authorizeCluster()
	if resp.ErrorCode == codeNone && slices.ContainsFunc(req.ResourceTypes, unknownResourceType) {
		resp.ErrorCode = codeUnsupportedVersion
	}
	if resp.ErrorCode != codeNone || req.Version == 0 {
		return response{resp: resp, code: resp.ErrorCode}
	}
	wanted := func(kind kmsg.ConfigResourceType) bool {
		return len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind))
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		r := kmsg.NewListConfigResourcesResponseConfigResource()
		r.Name, r.Type = name, int8(kind)
		resp.ConfigResources = append(resp.ConfigResources, r)
	}
	if wanted(kmsg.ConfigResourceTypeBroker) {
		for _, n := range s.places(c.conn.listener) {
			add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(n.id)))
		}
	}
	if wanted(kmsg.ConfigResourceTypeTopic) {
		for _, t := range s.dir.Topics() {
			add(kmsg.ConfigResourceTypeTopic, t.Name)
		}
	}
	return response{resp: resp}
}

func unknownResourceType(kind int8) bool {
	return !slices.Contains([]kmsg.ConfigResourceType{
		kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig,
	}, kmsg.ConfigResourceType(kind))
}
