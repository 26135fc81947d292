package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
)

// DescribeLogDirs: v1-5 (KIP-113).
//
//   - v2: flexible
//   - v3: top-level error code
//   - v4: bytes of the disk (KIP-827)
//   - v5: directories that take no new partitions; there are none
//
// A single node lists the bucket as a second directory, with the uploaded bytes and the upload lag.
// A cluster does not, because reassignment tools would take it for a replica's location. Null topics
// select all. Partitions that are not open here are omitted, as in Kafka.
func (s *Server) describeLogDirs(c *call) response {
	req, _ := c.req.(*kmsg.DescribeLogDirsRequest)
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	resp.Version, resp.Dirs = req.Version, []kmsg.DescribeLogDirsResponseDir{}
	if resp.ErrorCode = c.authorizeCluster(); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	at := s.dir.LogDir()
	d := kmsg.NewDescribeLogDirsResponseDir()
	d.Dir, d.ErrorCode, d.TotalBytes, d.UsableBytes = at.Path, codeOf(at.Err), at.Total, at.Free
	d.Topics = s.sizes(req, onDisk)
	resp.Dirs = []kmsg.DescribeLogDirsResponseDir{d}
	if at.Bucket != "" && s.member == nil {
		b := kmsg.NewDescribeLogDirsResponseDir()
		b.Dir, b.Topics = at.Bucket, s.sizes(req, inBucket)
		resp.Dirs = append(resp.Dirs, b)
	}
	return response{resp: resp, code: d.ErrorCode}
}

// sized returns a partition's size and lag on disk or in the bucket. ok is false if it is not
// stored there.
type sized func(partitionLog) (bytes, lag int64, ok bool)

func onDisk(l partitionLog) (bytes, lag int64, ok bool) { return l.LocalBytes(), 0, true }

func inBucket(l partitionLog) (bytes, lag int64, ok bool) {
	n, v := l.RemoteBytes(), l.View()
	return n, int64(max(v.HighWatermark-v.RemoteEnd, 0)), n > 0
}

// sizes returns the sizes of the requested partitions, by topic.
func (s *Server) sizes(req *kmsg.DescribeLogDirsRequest, of sized) []kmsg.DescribeLogDirsResponseDirTopic {
	out := []kmsg.DescribeLogDirsResponseDirTopic{}
	if req.Topics == nil {
		for _, t := range s.dir.Topics() {
			all := make([]int32, 0, len(t.Partitions))
			for _, p := range t.Partitions {
				all = append(all, p.Index)
			}
			out = s.appendSizes(out, t, all, of)
		}
	}
	for _, requested := range req.Topics {
		if t, ok := s.dir.Topic(requested.Topic); ok {
			out = s.appendSizes(out, t, requested.Partitions, of)
		}
	}
	return out
}

// appendSizes adds a topic with its stored partitions, if there are any.
func (s *Server) appendSizes(to []kmsg.DescribeLogDirsResponseDirTopic, t control.Topic, partitions []int32, of sized) []kmsg.DescribeLogDirsResponseDirTopic {
	rt := kmsg.NewDescribeLogDirsResponseDirTopic()
	rt.Topic = t.Name
	for _, p := range partitions {
		log, err := s.dir.Log(t.Name, p)
		if err != nil {
			continue
		}
		bytes, lag, ok := of(log)
		if !ok {
			continue
		}
		rp := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		rp.Partition, rp.Size, rp.OffsetLag = p, bytes, lag
		rt.Partitions = append(rt.Partitions, rp)
	}
	if len(rt.Partitions) == 0 {
		return to
	}
	return append(to, rt)
}
