package kafka

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ApiVersions: v0-5.
//
// Any other version gets a v0 response with UNSUPPORTED_VERSION (35) and the supported versions of
// this API, so that the client can retry (KIP-511).
//
//   - v3: name and version of the client software, INVALID_REQUEST if they are malformed; flexible,
//     except for the response header
//   - v4: features may be supported from version 0 (KIP-1022); see announceFeature
//   - v5: the cluster and node that the client expects (KIP-1242): REBOOTSTRAP_REQUIRED (129) if
//     either differs, INVALID_REQUEST if only one is given
//
// Only supported APIs are listed.
func (s *Server) apiVersions(c *call) response {
	req, _ := c.req.(*kmsg.ApiVersionsRequest)
	resp := kmsg.NewPtrApiVersionsResponse()
	self := s.apis[keyAPIVersions]
	if !s.apis.serves(keyAPIVersions, c.version) {
		resp.Version, resp.ErrorCode = 0, codeUnsupportedVersion
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{versionsOf(self)}
		return response{resp: resp, code: codeUnsupportedVersion}
	}
	resp.Version = req.Version
	if code := s.checkGreeting(req); code != codeNone {
		resp.ErrorCode = code
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{}
		return response{resp: resp, code: code}
	}
	c.conn.needsNewEpoch.Store(needsNewEpoch(req.ClientSoftwareName, req.ClientSoftwareVersion))
	resp.ApiKeys = make([]kmsg.ApiVersionsResponseApiKey, 0, len(s.apis))
	for _, a := range s.apis {
		resp.ApiKeys = append(resp.ApiKeys, versionsOf(a))
	}
	slices.SortFunc(resp.ApiKeys, func(a, b kmsg.ApiVersionsResponseApiKey) int { return cmp.Compare(a.ApiKey, b.ApiKey) })
	announceFeature(resp, "metadata.version", oldestMetadataVersion, metadataVersion)
	if s.transactions != nil {
		announceTransactions(resp)
	}
	return response{resp: resp}
}

// Strandline has no KRaft metadata, but tools derive a broker's release, and from it the requests
// that they may send, from the feature metadata.version. These are the levels of Kafka 4.4.
const (
	oldestMetadataVersion = 7  // 3.3-IV3
	metadataVersion       = 33 // 4.4-IV2
)

// announceFeature adds a feature that is finalized at its highest level (KIP-584).
func announceFeature(resp *kmsg.ApiVersionsResponse, name string, oldest, level int16) {
	resp.SupportedFeatures = append(resp.SupportedFeatures,
		kmsg.ApiVersionsResponseSupportedFeature{Name: name, MinVersion: oldest, MaxVersion: level})
	resp.FinalizedFeatures = append(resp.FinalizedFeatures,
		kmsg.ApiVersionsResponseFinalizedFeature{Name: name, MinVersionLevel: level, MaxVersionLevel: level})
	resp.FinalizedFeaturesEpoch = 1
}

// checkGreeting validates the client's software name and version, and the node that it expects.
func (s *Server) checkGreeting(req *kmsg.ApiVersionsRequest) int16 {
	if req.Version >= 3 && (!softwareName(req.ClientSoftwareName) || !softwareName(req.ClientSoftwareVersion)) {
		return codeInvalidRequest
	}
	if req.Version < 5 || req.ClusterID == nil && req.NodeID == -1 {
		return codeNone
	}
	switch node := s.dir.Node(); {
	case req.ClusterID == nil || req.NodeID == -1:
		return codeInvalidRequest
	case *req.ClusterID != node.Cluster || req.NodeID != int32(node.ID):
		return codeRebootstrap
	}
	return codeNone
}

func versionsOf(a api) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = a.key, a.min, a.max
	return k
}

// softwareName reports whether s is letters, digits, '-' and '.', without the
// latter two at its ends (KIP-511).
func softwareName(s string) bool {
	for i := range len(s) {
		switch b := s[i]; {
		case b >= 'a' && b <= 'z', b >= 'A' && b <= 'Z', b >= '0' && b <= '9':
		case (b == '-' || b == '.') && i > 0 && i < len(s)-1:
		default:
			return false
		}
	}
	return s != ""
}
