package kafka

// The only dynamic broker settings are the rates that kafka-reassign-partitions sets on every broker
// of a move. Both stand for the cluster's one throttle, whichever broker a request names.

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

const (
	leaderRate   = "leader.replication.throttled.rate"
	followerRate = "follower.replication.throttled.rate"
	// logDirRate has nothing to limit, because a node has one directory.
	logDirRate = "replica.alter.log.dirs.io.max.bytes.per.second"
)

// requestedThrottle returns the lowest rate that ops set, or 0 if they only delete rates. Deleting
// any other setting succeeds, because it has no dynamic value.
func requestedThrottle(node string, ops []broker.ConfigOp) (rate int64, changed bool, _ error) {
	static := tiers.E(tiers.InvalidRequest, "alter configs", "broker "+node,
		"node settings are static: change the configuration file and restart the node")
	if len(ops) == 0 {
		return 0, false, static
	}
	for _, op := range ops {
		isRate := op.Name == leaderRate || op.Name == followerRate
		changed = changed || isRate
		if op.Op == broker.OpDelete {
			continue
		}
		if !isRate && op.Name != logDirRate {
			return 0, false, static
		}
		n, err := strconv.ParseInt(strings.TrimSpace(*cmp.Or(op.Value, new(""))), 10, 64)
		if err != nil || n < 0 || op.Op != broker.OpSet {
			return 0, false, tiers.E(tiers.InvalidConfig, "alter configs", "broker "+node,
				"%s must be set to a number of bytes per second", op.Name)
		}
		if isRate && (rate == 0 || n < rate) {
			rate = max(n, 1) // 0 is Kafka's lowest rate, but would end the throttle
		}
	}
	return rate, changed, nil
}

// alterNode applies changes of a broker's settings. A single node has no reassignments to throttle.
func (s *Server) alterNode(ctx context.Context, node string, ops []broker.ConfigOp, checkOnly bool) error {
	rate, changed, err := requestedThrottle(node, ops)
	if err != nil || !changed || checkOnly || s.member == nil {
		return err
	}
	return s.member.SetThrottle(ctx, rate)
}

// throttleConfigs describes the throttle, if there is one.
func (s *Server) throttleConfigs() []broker.ConfigEntry {
	if s.member == nil {
		return nil
	}
	rate := s.member.State().Throttle.Rate
	if rate == 0 {
		return nil
	}
	const doc = "Bytes per second that each node copies for reassignments."
	value := strconv.FormatInt(rate, 10)
	return []broker.ConfigEntry{
		{Name: followerRate, Value: value, Source: sourceDynamicBroker, Type: broker.TypeLong, Doc: doc},
		{Name: leaderRate, Value: value, Source: sourceDynamicBroker, Type: broker.TypeLong, Doc: doc},
	}
}
