package controltest

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Differential runs random operations on two engines and compares every result and the final
// state. Persistent engines are reopened along the way.
func Differential(t *testing.T, a, b Engine) {
	t.Helper()
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		p := &pair{rt: rt, t: t, ctx: t.Context(), engines: [2]Engine{a, b}}
		for i, e := range p.engines {
			p.stores[i] = e.Open(t, NewOptions(seed))
		}
		defer func() {
			for _, s := range p.stores {
				if err := s.Close(); err != nil {
					rt.Errorf("Close: %v", err)
				}
			}
		}()
		p.openSession(1)
		p.createTopic()
		rt.Repeat(map[string]func(*rapid.T){
			"open session": func(*rapid.T) { p.openSession(tiers.NodeID(p.number("node", -1, 2))) },
			"create topic": func(*rapid.T) { p.createTopic() },
			"topic":        func(*rapid.T) { p.changeTopic() },
			"copy":         func(*rapid.T) { p.moveSegment() },
			"offsets":      func(*rapid.T) { p.moveOffsets() },
			"replicas":     func(*rapid.T) { p.replicas() },
			"log start":    func(*rapid.T) { p.logStart() },
			"collect":      func(*rapid.T) { p.collect() },
			"producer ids": func(*rapid.T) { p.producers() },
			"users":        func(*rapid.T) { p.moveUser() },
			"changes":      func(*rapid.T) { p.changes() },
			"reload":       func(*rapid.T) { p.reload() },
			"":             func(*rapid.T) { p.compareAll() },
		})
	})
}

// pair holds two stores that must behave identically.
type pair struct {
	rt       *rapid.T
	t        *testing.T
	ctx      context.Context
	engines  [2]Engine
	stores   [2]control.Store
	sessions []control.Session
	ids      byte
}

// both runs f on both stores and compares results and kinds of errors.
func both[T any](p *pair, what string, f func(s control.Store) (T, error)) (T, error) {
	p.rt.Helper()
	x, xerr := f(p.stores[0])
	y, yerr := f(p.stores[1])
	if (xerr == nil) != (yerr == nil) || tiers.KindOf(xerr) != tiers.KindOf(yerr) || xerr != nil && xerr.Error() != yerr.Error() {
		p.rt.Fatalf("%s: %v, but %v", what, xerr, yerr)
	}
	if !reflect.DeepEqual(x, y) {
		p.rt.Fatalf("%s:\n%+v, but\n%+v", what, x, y)
	}
	return x, xerr
}

func only(p *pair, what string, f func(s control.Store) error) {
	_, _ = both(p, what, func(s control.Store) (struct{}, error) { return struct{}{}, f(s) }) // Errors were compared.
}

func (p *pair) number(label string, from, to int) int {
	return rapid.IntRange(from, to).Draw(p.rt, label)
}

func (p *pair) chance(label string, percent int) bool { return p.number(label, 0, 99) < percent }

// session returns a session, usually the newest.
func (p *pair) session() control.Session {
	if p.chance("old session", 10) {
		return rapid.SampledFrom(p.sessions).Draw(p.rt, "session")
	}
	return p.sessions[len(p.sessions)-1]
}

func (p *pair) openSession(n tiers.NodeID) {
	ses, err := both(p, "OpenSession", func(s control.Store) (control.Session, error) { return s.OpenSession(p.ctx, n) })
	if err == nil {
		p.sessions = append(p.sessions, ses)
	}
}

func (p *pair) state() control.State {
	st, err := p.stores[0].Dump(p.ctx)
	if err != nil {
		p.rt.Fatal(err)
	}
	return st
}

func (p *pair) configs() map[string]string {
	gen := rapid.MapOfN(rapid.SampledFrom([]string{"a", "b", "c", ""}), rapid.StringN(0, 3, 9), 0, 2)
	return gen.Draw(p.rt, "configs")
}

func (p *pair) createTopic() {
	n := control.NewTopic{
		Name:       rapid.SampledFrom([]string{"a", "a.b", "a_b", "b", "c", ""}).Draw(p.rt, "name"),
		Partitions: int32(p.number("partitions", 0, 3)), Configs: p.configs(),
	}
	for range n.Partitions {
		if !p.chance("replicated", 50) {
			break
		}
		n.Replicas = append(n.Replicas, p.nodes())
	}
	if p.chance("own id", 30) {
		n.ID = tiers.TopicID{15: byte(p.number("id", 0, 4))}
	}
	ses := p.session()
	_, _ = both(p, "CreateTopic", func(s control.Store) (control.Topic, error) { return s.CreateTopic(p.ctx, ses, n) }) // Compared.
}

// topic returns a topic, usually one that exists.
func (p *pair) topic() control.Topic {
	ts := p.state().Topics
	if len(ts) == 0 || p.chance("no such topic", 5) {
		return control.Topic{ID: tiers.TopicID{15: byte(p.number("id", 2, 4))}, Partitions: make([]control.Partition, 1)}
	}
	return rapid.SampledFrom(ts).Draw(p.rt, "topic")
}

func (p *pair) changeTopic() {
	topic, ses := p.topic(), p.session()
	switch p.number("change", 0, 3) {
	case 0:
		n := int32(len(topic.Partitions) + p.number("more", -1, 2))
		_, _ = both(p, "AddPartitions", func(s control.Store) (control.Topic, error) { return s.AddPartitions(p.ctx, ses, topic.ID, n) }) // Compared.
	case 1:
		rev, configs := rapid.SampledFrom([]control.Rev{0, topic.Rev, topic.Rev + 1}).Draw(p.rt, "if rev"), p.configs()
		_, _ = both(p, "SetConfigs", func(s control.Store) (control.Topic, error) { return s.SetConfigs(p.ctx, ses, topic.ID, rev, configs) }) // Compared.
	case 3:
		to := map[int32]tiers.HistoryGen{}
		for range p.number("purged", 0, 2) {
			i := int32(p.number("partition", 0, len(topic.Partitions)))
			to[i] = 1
			if int(i) < len(topic.Partitions) {
				to[i] = topic.Partitions[i].Gen + tiers.HistoryGen(p.number("gen", 0, 2))
			}
		}
		_, _ = both(p, "Purge", func(s control.Store) (control.Topic, error) { return s.Purge(p.ctx, ses, topic.ID, to) }) // Compared.
	case 2:
		_, _ = both(p, "DeleteTopic", func(s control.Store) (control.Rev, error) { return s.DeleteTopic(p.ctx, ses, topic.ID) }) // Compared.
	}
}

// fence returns a fencing token, usually a valid one.
func (p *pair) fence() partition.Fence {
	topic := p.topic()
	row := rapid.SampledFrom(topic.Partitions).Draw(p.rt, "partition")
	f := partition.Fence{Partition: tiers.PartitionID{Topic: topic.ID, Index: row.Index}, Gen: row.Gen, Epoch: row.Epoch}
	for _, ses := range p.sessions {
		if ses.Node == row.Leader {
			f.NodeEpoch = ses.Epoch
		}
	}
	if p.chance("wrong fence", 10) {
		f.Epoch += tiers.LeaderEpoch(p.number("epoch", -1, 1))
		f.NodeEpoch += int64(p.number("node epoch", -1, 1))
		f.Gen += tiers.HistoryGen(p.number("gen", -1, 1))
	}
	return f
}

// segment returns a segment of this partition, a segment of another partition, or a new one.
func (p *pair) segment(f partition.Fence) tiers.RemoteSegment {
	if rows := p.state().Segments; len(rows) > 0 && p.chance("existing segment", 70) {
		s := rapid.SampledFrom(rows).Draw(p.rt, "segment")
		if p.chance("spoiled", 10) {
			s.Size, s.End, s.CRC32C = s.Size+1, s.End+tiers.Offset(p.number("end", 0, 1)), 5
		}
		return s
	}
	p.ids++
	base := tiers.Offset(p.number("base", 0, 50))
	return tiers.RemoteSegment{
		ID: tiers.SegmentID{p.ids}, Partition: f.Partition, Gen: f.Gen, Base: base, End: base + tiers.Offset(p.number("length", 0, 9)),
		Epochs: tiers.Lineage{{Epoch: 0, Start: base}}, Size: int64(p.number("size", 0, 2)), MaxTimestamp: -1,
	}
}

func (p *pair) moveSegment() {
	f := p.fence()
	s := p.segment(f)
	if p.chance("fence of the segment", 80) {
		f.Partition = s.Partition
	}
	switch p.number("move", 0, 3) {
	case 0:
		only(p, "CopyStarted", func(st control.Store) error { return st.CopyStarted(p.ctx, f, s) })
	case 1:
		s.Size++
		only(p, "CopyFinished", func(st control.Store) error { return st.CopyFinished(p.ctx, f, s) })
	case 2:
		only(p, "DeleteStarted", func(st control.Store) error { return st.DeleteStarted(p.ctx, f, s.ID) })
	case 3:
		only(p, "DeleteFinished", func(st control.Store) error { return st.DeleteFinished(p.ctx, f, s.ID) })
	}
}

func (p *pair) moveOffsets() {
	ses, group := p.session(), rapid.SampledFrom([]string{"g", "h", ""}).Draw(p.rt, "group")
	ses.SlotEpoch = p.slotEpoch(ses, group)
	if p.chance("members", 20) {
		p.moveGroup(ses, group)
		return
	}
	if p.chance("delete", 20) {
		var ps []tiers.PartitionID
		for range p.number("partitions", 0, 2) {
			ps = append(ps, p.fence().Partition)
		}
		only(p, "DeleteOffsets", func(s control.Store) error { return s.DeleteOffsets(p.ctx, ses, group, ps) })
		return
	}
	var cs []control.OffsetCommit
	for range p.number("commits", 0, 3) {
		f := p.fence()
		cs = append(cs, control.OffsetCommit{
			Group: group, Partition: f.Partition, Gen: f.Gen, Offset: tiers.Offset(p.number("offset", -1, 99)), Epoch: f.Epoch,
			Metadata: rapid.StringN(0, 3, 9).Draw(p.rt, "metadata"),
			Raise:    p.chance("raise", 50), Since: tiers.Offset(p.number("since", -1, 99)),
		})
	}
	only(p, "CommitOffsets", func(s control.Store) error { return s.CommitOffsets(p.ctx, ses, cs) })
	id := p.fence().Partition
	_, _ = both(p, "Offset", func(s control.Store) (control.OffsetCommit, error) { // Compared.
		c, _, err := s.Offset(p.ctx, group, id)
		return c, err
	})
}

// slotEpoch returns an epoch, usually that of the group's slot, which it may take first.
func (p *pair) slotEpoch(ses control.Session, group string) int64 {
	i := control.SlotOf(group)
	if p.chance("take the slot", 20) {
		seen := map[int]int64{i: int64(p.number("seen", 0, 2))}
		_, _ = both(p, "TakeSlots", func(s control.Store) (control.Slots, error) { return s.TakeSlots(p.ctx, ses, seen) }) // Compared.
	}
	now, err := both(p, "Slots", func(s control.Store) (control.Slots, error) { return s.Slots(p.ctx) })
	if err != nil {
		p.rt.Fatal(err)
	}
	if p.chance("another slot epoch", 10) {
		return int64(p.number("slot epoch", 0, 3))
	}
	return now[i].Epoch
}

func (p *pair) nodes() (out []tiers.NodeID) {
	for range p.number("nodes", 0, 3) {
		out = append(out, tiers.NodeID(p.number("node", 0, 2)))
	}
	return out
}

// replicas elects a leader or changes the in-sync replicas.
func (p *pair) replicas() {
	f, ses := p.fence(), p.session()
	switch p.number("replicas", 0, 2) {
	case 0:
		e := control.Election{Partition: f.Partition, Leader: tiers.NodeID(p.number("leader", 0, 2)), Unclean: p.chance("unclean", 30)}
		if p.chance("offline", 30) {
			e.Without = p.nodes()
		}
		_, _ = both(p, "Elect", func(s control.Store) (control.Topic, error) { return s.Elect(p.ctx, ses, e) }) // Compared.
	case 1:
		var in []partition.Member
		for _, n := range p.nodes() {
			in = append(in, partition.Member{Node: n, Epoch: int64(p.number("life", 0, 3))})
		}
		only(p, "SetInSync", func(s control.Store) error { return s.SetInSync(p.ctx, f, in) })
	case 2:
		info := control.NodeInfo{Kafka: rapid.StringN(0, 3, 9).Draw(p.rt, "address")}
		only(p, "Announce", func(s control.Store) error { return s.Announce(p.ctx, ses, info) })
	}
}

func (p *pair) moveGroup(ses control.Session, group string) {
	switch p.number("group", 0, 2) {
	case 0:
		g := members(group, p.number("size", 0, 2))
		g.Generation = int32(p.number("generation", -1, 9))
		only(p, "PutGroup", func(s control.Store) error { return s.PutGroup(p.ctx, ses, g) })
	case 1:
		_, _ = both(p, "DeleteGroup", func(s control.Store) (bool, error) { return s.DeleteGroup(p.ctx, ses, group) }) // Compared.
	case 2:
		cs := p.state().Offsets
		cs = cs[:p.number("expired", 0, len(cs))]
		if len(cs) > 0 && p.chance("committed since", 30) {
			cs[0].Offset++
		}
		only(p, "ExpireOffsets", func(s control.Store) error { return s.ExpireOffsets(p.ctx, ses, group, cs) })
	}
}

func (p *pair) logStart() {
	f, o := p.fence(), tiers.Offset(p.number("log start", -1, 50))
	_, _ = both(p, "RaiseLogStart", func(s control.Store) (control.Rev, error) { return s.RaiseLogStart(p.ctx, f, o) }) // Compared.
}

func (p *pair) collect() {
	limit := p.number("limit", 1, 3)
	obsolete, err := both(p, "Doomed", func(s control.Store) ([]tiers.RemoteSegment, error) { return s.Doomed(p.ctx, limit) })
	if err != nil {
		p.rt.Fatal(err)
	}
	ids := []tiers.SegmentID{{200}}
	for _, s := range obsolete {
		ids = append(ids, s.ID)
	}
	if p.chance("any segment", 20) {
		ids = append(ids, tiers.SegmentID{byte(p.number("id", 0, int(p.ids)))})
	}
	ses := p.session()
	only(p, "Buried", func(s control.Store) error { return s.Buried(p.ctx, ses, ids...) })
}

func (p *pair) producers() {
	ses, n := p.session(), int64(p.number("ids", 0, 3))
	_, _ = both(p, "ProducerIDs", func(s control.Store) (int64, error) { return s.ProducerIDs(p.ctx, ses, n) }) // Compared.
}

func (p *pair) moveUser() {
	ses, name := p.session(), rapid.SampledFrom([]string{"a", "b", ""}).Draw(p.rt, "user")
	if p.chance("delete", 30) {
		only(p, "DeleteUser", func(s control.Store) error { return s.DeleteUser(p.ctx, ses, name) })
		return
	}
	u, replace := user(name, byte(p.number("keys", 0, 9))), p.chance("replace", 50)
	u.CreatedAt = u.CreatedAt.Add(time.Duration(p.number("seconds", 0, 9)) * time.Second)
	only(p, "PutUser", func(s control.Store) error { return s.PutUser(p.ctx, ses, u, replace) })
	_, _ = both(p, "User", func(s control.Store) (control.User, error) { // Compared.
		u, _, err := s.User(p.ctx, name)
		return u, err
	})
}

func (p *pair) changes() {
	rev := int(p.state().Rev)
	after := control.Rev(p.number("after", -1, rev+1))
	if p.chance("trim", 30) {
		only(p, "TrimChanges", func(s control.Store) error { return s.TrimChanges(p.ctx, after) })
		return
	}
	_, _ = both(p, "Changes", func(s control.Store) ([]control.Change, error) { return s.Changes(p.ctx, after) }) // Compared.
}

// reload loads each engine's state into a new store of the other engine, or reopens a store.
func (p *pair) reload() {
	if p.chance("reopen", 50) {
		for i, e := range p.engines {
			if e.Reopen != nil {
				p.stores[i] = e.Reopen(p.t, p.stores[i])
			}
		}
		return
	}
	var dumps [2]control.State
	for i, s := range p.stores {
		st, err := s.Dump(p.ctx)
		if err = errors.Join(err, st.Valid(), s.Close()); err != nil {
			p.rt.Fatal(err)
		}
		dumps[i] = st
	}
	seed := rapid.Uint64().Draw(p.rt, "seed")
	for i, e := range p.engines {
		p.stores[i] = e.Open(p.t, NewOptions(seed))
		if err := p.stores[i].Load(p.ctx, dumps[1-i]); err != nil {
			p.rt.Fatal(err)
		}
	}
	p.sessions = nil
	p.openSession(1)
}

// compareAll compares everything that can be read.
func (p *pair) compareAll() {
	st, derr := both(p, "Dump", func(s control.Store) (control.State, error) { return s.Dump(p.ctx) })
	_, rerr := both(p, "LastRev", func(s control.Store) (control.Rev, error) { return s.LastRev(p.ctx) })
	_, terr := both(p, "Topics", func(s control.Store) ([]control.Topic, error) { return s.Topics(p.ctx) })
	_, nerr := both(p, "Nodes", func(s control.Store) ([]control.NodeInfo, error) { return s.Nodes(p.ctx) })
	groups, gerr := both(p, "Groups", func(s control.Store) ([]string, error) { return s.Groups(p.ctx) })
	_, oerr := both(p, "Offsets", func(s control.Store) ([][]control.OffsetCommit, error) {
		var all [][]control.OffsetCommit
		for _, g := range groups {
			cs, err := s.Offsets(p.ctx, g)
			if err != nil {
				return nil, err
			}
			all = append(all, cs)
		}
		return all, nil
	})
	_, uerr := both(p, "Users", func(s control.Store) ([]control.User, error) { return s.Users(p.ctx) })
	_, merr := both(p, "MemberGroups", func(s control.Store) ([]control.Group, error) { return s.MemberGroups(p.ctx) })
	_, ierr := both(p, "Group", func(s control.Store) (control.Group, error) { return s.Group(p.ctx, "g") })
	_, serr := both(p, "Segments", func(s control.Store) ([][]tiers.RemoteSegment, error) {
		var all [][]tiers.RemoteSegment
		for _, t := range st.Topics {
			for _, row := range t.Partitions {
				rows, err := s.Segments(p.ctx, tiers.PartitionID{Topic: t.ID, Index: row.Index}, row.Gen)
				if err != nil {
					return nil, err
				}
				all = append(all, rows)
			}
		}
		return all, nil
	})
	if err := errors.Join(derr, st.Valid(), nerr, rerr, terr, gerr, oerr, uerr, merr, ierr, serr); err != nil {
		p.rt.Fatal(err)
	}
}
