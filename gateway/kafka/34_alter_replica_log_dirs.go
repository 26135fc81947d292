package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// AlterReplicaLogDirs: v1-2 (KIP-113).
//
//   - v2: flexible
//
// A node has one directory, so nothing moves. Any other is LOG_DIR_NOT_FOUND (57). A replica that has
// not arrived yet is REPLICA_NOT_AVAILABLE (9), which tools retry.
func (s *Server) alterReplicaLogDirs(c *call) response {
	req, _ := c.req.(*kmsg.AlterReplicaLogDirsRequest)
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	resp.Version, resp.Topics = req.Version, []kmsg.AlterReplicaLogDirsResponseTopic{}
	only, code := s.dir.LogDir().Path, codeNone
	denied := c.authorizeCluster()
	for _, d := range req.Dirs {
		for _, t := range d.Topics {
			rt := kmsg.NewAlterReplicaLogDirsResponseTopic()
			rt.Topic, rt.Partitions = t.Topic, []kmsg.AlterReplicaLogDirsResponseTopicPartition{}
			for _, index := range t.Partitions {
				rp := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				rp.Partition, rp.ErrorCode = index, firstError(denied, codeNoLogDir)
				if denied == codeNone && d.Dir == only {
					_, err := s.dir.Log(t.Topic, index)
					if rp.ErrorCode = codeOf(err); rp.ErrorCode == codeNotLeader {
						rp.ErrorCode = kerr.ReplicaNotAvailable.Code
					}
				}
				c.audit(access.Topic, t.Topic, rp.ErrorCode, "partition", index)
				code = firstError(code, rp.ErrorCode)
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return response{resp: resp, code: code}
}
