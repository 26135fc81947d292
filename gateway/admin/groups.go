package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (s *Server) listGroups(w http.ResponseWriter, r *http.Request) error {
	method := s.peers.groups
	if r.URL.Query().Get("lag") == "true" {
		method = s.peers.groupLags
	}
	lists, errs := onEveryNode(r.Context(), s, method)
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	all := append([]client.Group{}, slices.Concat(lists...)...)
	slices.SortFunc(all, func(a, b client.Group) int { return cmp.Compare(a.ID, b.ID) })
	return writeJSON(w, http.StatusOK, client.Groups{Groups: slices.CompactFunc(all, func(a, b client.Group) bool { return a.ID == b.ID })})
}

// localGroups lists the groups that this node coordinates.
func (s *Server) localGroups(ctx context.Context, _ tiers.NodeID) (out []client.Group, _ error) {
	gs, err := s.o.Groups.List(ctx)
	for _, g := range gs {
		out = append(out, groupOf(g))
	}
	return out, err
}

func groupOf(g groups.Listed) client.Group {
	return client.Group{ID: g.ID, Type: g.Type, State: g.State, ProtocolType: g.ProtocolType, Generation: g.Generation, Members: g.Size}
}

func (s *Server) getGroup(w http.ResponseWriter, r *http.Request) error {
	id := r.PathValue("group")
	out, readers, err := s.describeGroup(r.Context(), id)
	if err != nil {
		return err
	}
	progress, err := s.o.Groups.Progress(r.Context(), id, slices.Collect(maps.Keys(readers))...)
	if err == nil {
		err = s.o.Transactions.AwaitOffsets(r.Context(), id, nil)
	}
	if err != nil {
		return err
	}
	for _, p := range progress {
		out.Offsets = append(out.Offsets, client.GroupOffset{
			Topic: p.Topic, Partition: p.Partition, Committed: int64(p.Committed), LogStart: int64(p.LogStart), End: int64(p.End), Lag: p.Lag(),
			Metadata: p.Metadata, At: p.At, Member: readers[p.TopicPartition],
		})
	}
	return writeJSON(w, http.StatusOK, out)
}

// describeGroup returns a group without its offsets, and the member assigned to each partition.
func (s *Server) describeGroup(ctx context.Context, id string) (client.GroupDetail, map[tiers.TopicPartition]string, error) {
	out := client.GroupDetail{Detail: []client.GroupMember{}, Offsets: []client.GroupOffset{}}
	readers := map[tiers.TopicPartition]string{}
	if d, err := s.o.Groups.DescribeConsumer(ctx, id); err == nil {
		out.Group = client.Group{ID: id, Type: groups.TypeConsumer, State: string(d.State), ProtocolType: classic.ConsumerProtocol, Generation: d.Epoch, Members: len(d.Members)}
		out.Assignor = d.Assignor
		for _, m := range d.Members {
			out.Detail = append(out.Detail, s.consumerOf(m, readers))
		}
		return out, readers, nil
	}
	d, err := s.o.Groups.Describe(ctx, id)
	if err != nil {
		return out, nil, err
	}
	out.Group = client.Group{ID: id, Type: groups.TypeClassic, State: d.State.String(), ProtocolType: d.ProtocolType, Generation: d.Generation, Members: len(d.Members)}
	out.Assignor = d.Protocol
	for _, m := range d.Members {
		out.Detail = append(out.Detail, memberOf(d, m, readers))
	}
	return out, readers, nil
}

// consumerOf is like memberOf, for the KIP-848 consumer protocol.
func (s *Server) consumerOf(m modern.DescribedMember, readers map[tiers.TopicPartition]string) client.GroupMember {
	out := client.GroupMember{ID: m.Member, Instance: m.Instance, ClientID: m.ClientID, Host: strings.TrimPrefix(m.Host, "/"), Partitions: []string{}}
	for _, id := range m.Assigned {
		if t, ok := s.o.Broker.Catalog().TopicByID(id.Topic); ok {
			readers[tiers.TopicPartition{Topic: t.Name, Partition: id.Index}] = m.Member
			out.Partitions = append(out.Partitions, fmt.Sprintf("%s/%d", t.Name, id.Index))
		}
	}
	return out
}

// memberOf describes a member and adds its partitions to readers.
func memberOf(d classic.Description, m classic.DescribedMember, readers map[tiers.TopicPartition]string) client.GroupMember {
	out := client.GroupMember{
		ID: m.Member, Instance: m.Instance, ClientID: m.ClientID, Host: strings.TrimPrefix(m.Host, "/"), Leader: m.Member == d.Leader, Partitions: []string{},
	}
	if d.ProtocolType != classic.ConsumerProtocol {
		return out
	}
	ps, _ := classic.Assigned(m.Assignment) // best effort: a client may use its own assignment format
	for _, p := range ps {
		readers[p] = m.Member
		out.Partitions = append(out.Partitions, fmt.Sprintf("%s/%d", p.Topic, p.Partition))
	}
	return out
}

func (s *Server) deleteGroup(w http.ResponseWriter, r *http.Request) error {
	if err := s.o.Groups.Delete(r.Context(), r.PathValue("group")); err != nil {
		return err
	}
	if err := s.o.Broker.BackUpOffsets(r.Context(), r.PathValue("group")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// deleteOffsets deletes a group's offsets for the partitions in the query.
func (s *Server) deleteOffsets(w http.ResponseWriter, r *http.Request) error {
	if err := s.withOffsets(r, s.o.Groups.DeleteOffsets); err != nil {
		return err
	}
	if err := s.o.Broker.BackUpOffsets(r.Context(), r.PathValue("group")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// withOffsets calls remove with the group and the partitions that a request names, and returns its first error.
func (s *Server) withOffsets(
	r *http.Request, remove func(context.Context, string, []tiers.TopicPartition) ([]error, error),
) error {
	id := r.PathValue("group")
	ps, err := s.partitionsNamed(r.URL.Query()["topic"])
	if err != nil {
		return err
	}
	if len(ps) == 0 {
		return tiers.E(tiers.InvalidRequest, "delete offsets", "group "+id,
			"specify ?topic=TOPIC or ?topic=TOPIC/PARTITION; DELETE /v1/groups/GROUP deletes all offsets")
	}
	errs, err := remove(r.Context(), id, ps)
	return cmp.Or(err, cmp.Or(errs...))
}

// resetGroup moves a group's committed offsets, unless it is a dry run.
func (s *Server) resetGroup(w http.ResponseWriter, r *http.Request) error {
	const op = "reset offsets"
	id := r.PathValue("group")
	var in client.Reset
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	ps, err := s.partitionsNamed(in.Topics)
	if err != nil {
		return err
	}
	reset := groups.Reset{Partitions: ps, Shift: in.ShiftBy}
	given := 0
	if in.ShiftBy != nil {
		given++
	}
	if in.Since != nil {
		reset.Time = int64(*in.Since)
		given++
	}
	if in.To != nil {
		reset.Offset = new(tiers.Offset(*in.To))
		if *in.To == client.Latest {
			reset.Offset, reset.Time = nil, partition.Latest
		}
		given++
	}
	do := s.o.Groups.PlanReset
	switch {
	case given != 1:
		return tiers.E(tiers.InvalidRequest, op, "group "+id, "specify exactly one of the fields `to`, `since` and `shift_by`")
	case in.DryRun == in.Confirm:
		return tiers.E(tiers.InvalidRequest, op, "group "+id, "nothing was changed: set dry_run to preview the new offsets, or confirm to apply them")
	case in.Confirm:
		do = s.o.Groups.Reset
	}
	moved, err := do(r.Context(), id, reset)
	if err == nil && in.Confirm {
		err = s.o.Broker.BackUpOffsets(r.Context(), id)
	} else if err == nil {
		err = s.o.Transactions.AwaitOffsets(r.Context(), id, nil)
	}
	if err != nil {
		return err
	}
	out := client.ResetDone{Done: in.Confirm, Offsets: []client.MovedOffset{}}
	for _, m := range moved {
		out.Offsets = append(out.Offsets, client.MovedOffset{Topic: m.Topic, Partition: m.Partition, Was: int64(m.Was), Is: int64(m.Is)})
	}
	return writeJSON(w, http.StatusOK, out)
}

// partitionsNamed resolves names of the form TOPIC/PARTITION, or TOPIC for all of its partitions.
func (s *Server) partitionsNamed(names []string) ([]tiers.TopicPartition, error) {
	var out []tiers.TopicPartition
	for _, name := range names {
		topic, index, one := strings.Cut(name, "/")
		t, ok := s.o.Broker.Catalog().Topic(topic)
		if !ok {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, "find topic", topic, "there is no such topic")
		}
		n, err := strconv.ParseUint(index, 10, 31)
		if one && err != nil {
			return nil, tiers.E(tiers.InvalidRequest, "find partition", topic, "invalid partition %q: write TOPIC or TOPIC/PARTITION", name)
		}
		for _, p := range t.Partitions {
			if !one || p.Index == int32(n) {
				out = append(out, tiers.TopicPartition{Topic: topic, Partition: p.Index})
			}
		}
		if one && int(n) >= len(t.Partitions) {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, "find partition", name, "the partition does not exist; the topic's partition count is %d", len(t.Partitions))
		}
	}
	return out, nil
}
