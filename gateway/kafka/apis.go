package kafka

import (
	"context"
	"runtime/debug"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// api is one API key that the server answers, at the versions that it really
// serves (T5).
type api struct {
	key      int16
	min, max int16
	serve    func(*Server, *call) answer
}

// call is a request on its way.
type call struct {
	ctx     context.Context // ends when the server gives up on requests in flight
	gone    context.Context // ends when the peer hung up, too
	conn    *conn
	version int16
	req     kmsg.Request
	arrived time.Time
	frame   frame // what req was decoded from and points into

	pipelineCharge int64 // bytes of Server.pipelined that the request holds
}

// release frees everything that the request still holds.
func (c *call) release() {
	c.letGo()
	if c.pipelineCharge > 0 {
		c.conn.srv.pipelined.Release(c.pipelineCharge)
	}
}

// letGo gives the frame's memory back, before the answer if somebody may have to wait
// long for that. Nothing of the request may be used afterwards that was not copied.
func (c *call) letGo() {
	c.conn.srv.release(c.frame)
	c.frame = frame{}
}

// patient is a context for those who wait for other clients: it ends when the peer has
// hung up, and when the server begins to stop.
func (c *call) patient() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.gone)
	stop := context.AfterFunc(c.conn.half.draining, cancel)
	return ctx, func() { stop(); cancel() }
}

// answer is what a call leads to: a response of kmsg, a fetch's own form of one,
// or none of both, for a Produce that wants no answer. hangUp closes the
// connection instead, the only way to tell such a producer that it failed.
type answer struct {
	resp   kmsg.Response
	fetch  *fetchAnswer
	hangUp bool
	last   bool  // the connection is closed after it
	code   int16 // the first error in it, for the metrics

	// complete, if set, replaces the other fields: it waits for a started request's result.
	complete func() answer
}

// apis is the table of everything that is advertised.
func apis() []api {
	return []api{
		{keyProduce, 0, 13, (*Server).produce}, // min 0 is a lie with a purpose: T1 in 00_produce.go
		{keyFetch, 4, 18, (*Server).fetch},
		{2, 0, 11, (*Server).listOffsets},
		{3, 0, 13, (*Server).metadata},
		{8, 0, 10, (*Server).offsetCommit},
		{9, 0, 10, (*Server).offsetFetch},
		{10, 0, 6, (*Server).findCoordinator},
		{11, 0, 9, (*Server).joinGroup},
		{12, 0, 4, (*Server).heartbeat},
		{13, 0, 5, (*Server).leaveGroup},
		{14, 0, 5, (*Server).syncGroup},
		{15, 0, 6, (*Server).describeGroups},
		{16, 0, 5, (*Server).listGroups},
		{keySASLHandshake, 0, 1, (*Server).saslHandshake}, // T2
		{keyAPIVersions, 0, 5, (*Server).apiVersions},
		{19, 0, 7, (*Server).createTopics},
		{20, 0, 6, (*Server).deleteTopics},
		{21, 0, 2, (*Server).deleteRecords},
		{22, 0, 5, (*Server).initProducerID},
		{23, 2, 4, (*Server).offsetForLeaderEpoch},
		{32, 0, 4, (*Server).describeConfigs},
		{33, 0, 2, (*Server).alterConfigs},
		{34, 1, 2, (*Server).alterReplicaLogDirs},
		{35, 1, 5, (*Server).describeLogDirs},
		{keySASLAuthenticate, 0, 2, (*Server).saslAuthenticate},
		{37, 0, 3, (*Server).createPartitions},
		{42, 0, 3, (*Server).deleteGroups},
		{43, 0, 2, (*Server).electLeaders},
		{44, 0, 1, (*Server).incrementalAlterConfigs},
		{45, 0, 1, (*Server).alterPartitionReassignments},
		{46, 0, 0, (*Server).listPartitionReassignments},
		{47, 0, 0, (*Server).offsetDelete},
		{48, 0, 1, (*Server).describeClientQuotas},
		{50, 0, 0, (*Server).describeUserScramCredentials},
		{51, 0, 0, (*Server).alterUserScramCredentials},
		{60, 0, 2, (*Server).describeCluster},
		{68, 0, 1, (*Server).consumerGroupHeartbeat},
		{69, 0, 1, (*Server).consumerGroupDescribe},
		{75, 0, 0, (*Server).describeTopicPartitions},
	}
}

// table is what a connection may ask for, by API key.
type table map[int16]api

func newTable(all []api) table {
	t := make(table, len(all))
	for _, a := range all {
		t[a.key] = a
	}
	return t
}

// serves reports whether key is served at version.
func (t table) serves(key, version int16) bool {
	a, ok := t[key]
	return ok && version >= a.min && version <= a.max
}

// takes reports whether such a request is read: an ApiVersions of any version is,
// where there is one (KIP-511).
func (t table) takes(key, version int16) bool {
	_, there := t[key]
	return t.serves(key, version) || key == keyAPIVersions && there
}

// eachOnce drops what a request has named before: the answer to a few kilobytes could have
// gigabytes.
func eachOnce[T any, K comparable](named []T, key func(T) K) []T {
	seen := make(map[K]bool, len(named))
	return slices.DeleteFunc(named, func(t T) bool {
		k := key(t)
		before := seen[k]
		seen[k] = true
		return before
	})
}

func itself(s string) string { return s }

// aside does something for a partition on a goroutine of g. A panic is the error of that
// partition alone.
func (s *Server) aside(g *errgroup.Group, topic string, index int32, code *int16, do func()) {
	g.Go(func() error {
		defer s.caught(topic, index, func() { *code = codeUnknown })
		do()
		return nil
	})
}

// caught ends a panic beside the handler, who takes care of his own. It is to be deferred.
func (s *Server) caught(topic string, index int32, then func()) {
	if r := recover(); r != nil {
		s.log.Error("request failed for a partition, please report this", "topic", topic, "partition", index, "panic", r, "stack", string(debug.Stack()))
		then()
	}
}

// worst is the first error of two.
func worst(a, b int16) int16 {
	if a != codeNone {
		return a
	}
	return b
}
