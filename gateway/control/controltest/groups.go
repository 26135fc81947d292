package controltest

import (
	"bytes"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// members returns a group with the given number of members.
func members(id string, n int) control.Group {
	g := control.Group{ID: id, Generation: 4, ProtocolType: "consumer", Since: Start(), Size: n}
	if n > 0 {
		g.Members = bytes.Repeat([]byte{1, 0, 0xff}, n)
	}
	return g
}

func (b *bench) group(id string) control.Group {
	b.t.Helper()
	g, err := b.Group(b.ctx, id)
	b.must(err)
	return g
}

func testGroups(b *bench) {
	odd := members("group \x00\xff é", 3)
	odd.Since = Start().Add(time.Hour)
	b.must(b.PutGroup(b.ctx, b.ses, odd))
	b.must(b.PutGroup(b.ctx, b.ses, members("a", 0)))
	equal(b.t, "group", b.group(odd.ID), odd)
	equal(b.t, "group without members", b.group("a"), members("a", 0))
	equal(b.t, "group that never was", b.group("b"), control.Group{ID: "b"})
	brief := odd
	brief.Members = nil
	all, err := b.MemberGroups(b.ctx)
	b.must(err)
	equal(b.t, "groups", all, []control.Group{members("a", 0), brief})
	if gs := b.groups(); len(gs) != 0 {
		b.t.Fatalf("groups with offsets: %v", gs)
	}
	odd.Generation, odd.Size, odd.Members = 5, 0, nil
	b.must(b.PutGroup(b.ctx, b.ses, odd))
	equal(b.t, "replaced", b.group(odd.ID), odd)
}

func testGroupRejections(b *bench) {
	for name, spoil := range map[string]func(g *control.Group){
		"no id":               func(g *control.Group) { g.ID = "" },
		"long id":             func(g *control.Group) { g.ID = strings.Repeat("g", control.MaxGroupID+1) },
		"negative generation": func(g *control.Group) { g.Generation = -1 },
		"negative size":       func(g *control.Group) { g.Size = -1 },
		"members with size 0": func(g *control.Group) { g.Size = 0 },
		"nothing of members":  func(g *control.Group) { g.Members = nil },
		"too much of members": func(g *control.Group) { g.Members = make([]byte, control.MaxGroupMembers+1) },
	} {
		g := members("g", 1)
		spoil(&g)
		b.unchanged(name, func() { b.rejected(b.PutGroup(b.ctx, b.ses, g), tiers.InvalidRequest) })
	}
}

// committed stores an offset of each group for one partition.
func (b *bench) committed(groups ...string) []control.OffsetCommit {
	b.t.Helper()
	p := tiers.PartitionID{Topic: b.topic("t", 1).ID}
	var cs []control.OffsetCommit
	for _, g := range groups {
		cs = append(cs, control.OffsetCommit{Group: g, Partition: p, Gen: 1, Offset: 5, At: Start()})
	}
	b.must(b.CommitOffsets(b.ctx, b.ses, cs))
	return cs
}

// testDeleteGroup checks that deleting a group permanently removes it and its offsets.
func testDeleteGroup(b *bench) {
	cs := b.committed("offsets", "other")
	b.must(b.PutGroup(b.ctx, b.ses, members("members", 1)))
	b.must(b.PutGroup(b.ctx, b.ses, members("other", 0)))
	for id, want := range map[string]bool{"offsets": true, "members": true, "neither": false} {
		found, err := b.DeleteGroup(b.ctx, b.ses, id)
		b.must(err)
		equal(b.t, id+" was found", found, want)
	}
	if b.e.Reopen != nil {
		b.Store = b.e.Reopen(b.t, b.Store)
	}
	st := b.dump()
	equal(b.t, "offsets", st.Offsets, cs[1:])
	equal(b.t, "groups", st.Groups, []control.Group{members("other", 0)})
}

// testExpireOffsets checks that recommitted offsets survive, as does a group with remaining offsets
// or members.
func testExpireOffsets(b *bench) {
	cs := b.committed("g", "live")
	b.must(b.PutGroup(b.ctx, b.ses, members("g", 0)))
	b.must(b.PutGroup(b.ctx, b.ses, members("live", 1)))
	for name, change := range map[string]func(c *control.OffsetCommit){
		"another offset": func(c *control.OffsetCommit) { c.Offset++ },
		"another time":   func(c *control.OffsetCommit) { c.At = c.At.Add(time.Second) },
		"another gen":    func(c *control.OffsetCommit) { c.Gen++ },
		"another one":    func(c *control.OffsetCommit) { c.Partition.Index++ },
	} {
		seen := cs[0]
		change(&seen)
		b.unchanged(name, func() { b.must(b.ExpireOffsets(b.ctx, b.ses, "g", []control.OffsetCommit{seen})) })
	}
	b.must(b.ExpireOffsets(b.ctx, b.ses, "g", cs[:1]))
	b.must(b.ExpireOffsets(b.ctx, b.ses, "live", cs[1:]))
	st := b.dump()
	if len(st.Offsets) > 0 {
		b.t.Fatalf("left: %v", st.Offsets)
	}
	equal(b.t, "groups", st.Groups, []control.Group{members("live", 1)})
	b.must(b.PutGroup(b.ctx, b.ses, members("idle", 0)))
	b.must(b.ExpireOffsets(b.ctx, b.ses, "idle", nil))
	equal(b.t, "a group without offsets", b.group("idle"), control.Group{ID: "idle"})
}
