package controltest

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// fill writes rows of every kind.
func (b *bench) fill() {
	b.t.Helper()
	gone, topic := b.topic("gone", 1), b.topic("t.u", 2)
	b.copied(b.fence(tiers.PartitionID{Topic: gone.ID}), 0)
	_, err := b.DeleteTopic(b.ctx, b.ses, gone.ID)
	b.must(err)
	b.session()
	f := b.fence(tiers.PartitionID{Topic: topic.ID, Index: 1})
	b.copied(f, 10)
	b.must(b.CopyStarted(b.ctx, f, b.segment(f, 20)))
	_, err = b.RaiseLogStart(b.ctx, f, 15)
	b.must(err)
	b.must(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{{Group: "g", Partition: f.Partition, Gen: 1, Offset: 17, Epoch: 1, Metadata: "m", At: Start()}}))
	b.must(b.PutGroup(b.ctx, b.ses, members("g", 2)))
	b.must(b.PutGroup(b.ctx, b.ses, members("empty", 0)))
	b.must(b.PutUser(b.ctx, b.ses, user("ana", 1), false))
	_, err = b.ProducerIDs(b.ctx, b.ses, 1000)
	b.must(err)
}

func testDumpLoad(b *bench) {
	b.fill()
	st := b.dump()
	b.must(st.Valid())
	other := open(b.t, b.e)
	_, err := other.ProducerIDs(other.ctx, other.ses, 1)
	other.must(err)
	other.must(other.Load(other.ctx, st))
	equal(b.t, "dump of the loaded store", other.dump(), st)
	id, err := other.Cluster(other.ctx)
	other.must(err)
	equal(b.t, "cluster id", id, st.Cluster)
	obsolete, err := other.Doomed(other.ctx, 9)
	other.must(err)
	equal(b.t, "pending deletion", obsolete, []tiers.RemoteSegment{func() tiers.RemoteSegment {
		for _, s := range st.Segments {
			if s.State == tiers.DeleteStarted {
				return s
			}
		}
		return tiers.RemoteSegment{}
	}()})

	// The change log continues after the loaded revision, without a gap.
	_, err = other.Changes(other.ctx, st.Rev-1)
	other.rejected(err, tiers.Conflict)
	if cs, err := other.Changes(other.ctx, st.Rev); err != nil || len(cs) != 0 {
		b.t.Fatalf("changes after the load: %v, %v", cs, err)
	}
	equal(b.t, "next revision", other.topic("new", 1).Rev, st.Rev+1)
	// The next session raises the loaded leader epochs.
	other.session()
	for _, topic := range other.topics() {
		if topic.Name == "t.u" {
			equal(b.t, "epoch", topic.Partitions[0].Epoch, tiers.LeaderEpoch(2))
		}
	}
	b.unchanged("loading a store that is not empty", func() { b.rejected(b.Load(b.ctx, st), tiers.Conflict) })

	// Order does not matter.
	shuffled, _ := history(st.Cluster)
	sorted := shuffled.Normal()
	for i, j := 0, len(shuffled.Segments)-1; i < j; i, j = i+1, j-1 {
		shuffled.Segments[i], shuffled.Segments[j] = shuffled.Segments[j], shuffled.Segments[i]
		shuffled.Offsets[i], shuffled.Offsets[j] = shuffled.Offsets[j], shuffled.Offsets[i]
		shuffled.Groups[i], shuffled.Groups[j] = shuffled.Groups[j], shuffled.Groups[i]
		shuffled.Users[i], shuffled.Users[j] = shuffled.Users[j], shuffled.Users[i]
	}
	third := open(b.t, b.e)
	third.must(third.Load(third.ctx, shuffled))
	equal(b.t, "dump of a shuffled state", third.dump(), sorted)
}

func testLoadRejections(b *bench) {
	for name, spoil := range map[string]func(st *control.State){
		"cluster id":         func(st *control.State) { st.Cluster = "x" },
		"revision":           func(st *control.State) { st.Rev = -1 },
		"producer id":        func(st *control.State) { st.NextProducer = -1 },
		"topic name":         func(st *control.State) { st.Topics[0].Name = "" },
		"topic id":           func(st *control.State) { st.Topics[0].ID = tiers.TopicID{} },
		"topic's revision":   func(st *control.State) { st.Topics[0].Rev = 5 },
		"topic twice":        func(st *control.State) { st.Topics = append(st.Topics, st.Topics[0]) },
		"no partition":       func(st *control.State) { st.Topics[0].Partitions = nil },
		"partition index":    func(st *control.State) { st.Topics[0].Partitions[0].Index = 1 },
		"gen":                func(st *control.State) { st.Topics[0].Partitions[0].Gen = 0 },
		"leader epoch":       func(st *control.State) { st.Topics[0].Partitions[0].Epoch = -1 },
		"last leader epoch":  func(st *control.State) { st.Topics[0].Partitions[0].Epoch = math.MaxInt32 },
		"first epoch":        func(st *control.State) { st.Topics[0].Partitions[0].FirstEpoch = 7 },
		"purged segment":     func(st *control.State) { st.Segments[1].State = tiers.CopyFinished },
		"log start":          func(st *control.State) { st.Topics[0].Partitions[0].LogStart = -1 },
		"segment twice":      func(st *control.State) { st.Segments = append(st.Segments, st.Segments[0]) },
		"segment state":      func(st *control.State) { st.Segments[0].State = tiers.DeleteFinished },
		"segment's gen":      func(st *control.State) { st.Segments[1].Gen = 3 },
		"segment without id": func(st *control.State) { st.Segments[1].ID = tiers.SegmentID{} },
		"segment's facts":    func(st *control.State) { st.Segments[1].End = 0 },
		"segment's topic":    func(st *control.State) { st.Segments[2].Partition.Topic[0]++ },
		"segment's index":    func(st *control.State) { st.Segments[1].Partition.Index = 1 },
		"offset":             func(st *control.State) { st.Offsets[0].Offset = -1 },
		"offset's gen":       func(st *control.State) { st.Offsets[0].Gen = 3 },
		"offset's topic":     func(st *control.State) { st.Offsets[0].Partition.Topic[0]++ },
		"offset twice":       func(st *control.State) { st.Offsets = append(st.Offsets, st.Offsets[0]) },
		"group":              func(st *control.State) { st.Groups[0].ID = "" },
		"group twice":        func(st *control.State) { st.Groups[1] = st.Groups[0] },
		"group's members":    func(st *control.State) { st.Groups[1].Members = nil },
		"user":               func(st *control.State) { st.Users[0].SHA256.Stored = nil },
		"user twice":         func(st *control.State) { st.Users[1] = st.Users[0] },
		"secret":             func(st *control.State) { st.Secret = st.Secret[1:] },
		"clashing names": func(st *control.State) {
			c := st.Topics[0].Clone()
			c.ID[9]++
			st.Topics[0].Name, c.Name = "a.b", "a_b"
			st.Topics = append(st.Topics, c)
		},
	} {
		st, _ := history(b.dump().Cluster)
		spoil(&st)
		b.unchanged("a wrong "+name, func() {
			if err := b.Load(b.ctx, st); err == nil {
				b.t.Fatalf("a wrong %s was loaded", name)
			} else {
				b.rejected(err, tiers.InvalidRequest)
			}
		})
	}
	st, _ := history(b.dump().Cluster)
	b.must(b.Load(b.ctx, st))
}

func testLoadProducers(b *bench) {
	for range 3 {
		_, err := b.ProducerIDs(b.ctx, b.ses, 1000)
		b.must(err)
	}
	st, _ := history(b.dump().Cluster)
	b.must(b.Load(b.ctx, st)) // Its next producer ID is 2000.
	first, err := b.ProducerIDs(b.ctx, b.ses, 1)
	b.must(err)
	equal(b.t, "first id", first, int64(3000))
	other := open(b.t, b.e)
	st.NextProducer = math.MaxInt64 - 5
	other.must(other.Load(other.ctx, st))
	other.unchanged("no ids left", func() {
		_, err := other.ProducerIDs(other.ctx, other.ses, 6)
		other.rejected(err, tiers.Other)
	})
}

func testContexts(b *bench) {
	topic := b.topic("t", 1)
	ctx, cancel := context.WithCancel(b.ctx)
	cancel()
	b.unchanged("an ended context", func() {
		ok := b.ctx
		b.ctx = ctx
		for _, do := range mutations(b, topic) {
			b.rejected(do(b.ses), tiers.TimedOut)
		}
		_, err := b.Topics(ctx)
		b.rejected(err, tiers.TimedOut)
		_, err = b.Dump(ctx)
		b.rejected(err, tiers.TimedOut)
		b.ctx = ok
	})
}

func testClosed(b *bench) {
	topic := b.topic("t", 1)
	b.must(b.Close())
	b.must(b.Close())
	for _, do := range mutations(b, topic) {
		b.rejected(do(b.ses), tiers.Closed)
	}
	_, err := b.Topics(b.ctx)
	b.rejected(err, tiers.Closed)
	_, err = b.Dump(b.ctx)
	b.rejected(err, tiers.Closed)
	_, err = b.OpenSession(b.ctx, 1)
	b.rejected(err, tiers.Closed)
}

// testNothingShared modifies all arguments and results, to check that the store copies them.
func testNothingShared(b *bench) {
	configs := map[string]string{"k": "v"}
	topic, err := b.CreateTopic(b.ctx, b.ses, control.NewTopic{Name: "t", Partitions: 1, Configs: configs})
	b.must(err)
	f := b.fence(tiers.PartitionID{Topic: topic.ID})
	s := b.segment(f, 0)
	b.must(b.CopyStarted(b.ctx, f, s))
	own := members("g", 1)
	b.must(b.PutGroup(b.ctx, b.ses, own))
	ana := user("ana", 1)
	b.must(b.PutUser(b.ctx, b.ses, ana, false))
	b.unchanged("a caller's change", func() {
		configs["k"] = "x"
		topic.Configs["k"] = "x"
		topic.Partitions[0].Epoch = 99
		s.Epochs[0].Epoch = 99
		b.topics()[0].Configs["k"] = "x"
		b.topics()[0].Partitions[0].Gen = 99
		b.segments(f.Partition)[0].Epochs[0].Epoch = 99
		st := b.dump()
		st.Topics[0].Configs["k"] = "x"
		st.Segments[0].Epochs[0].Epoch = 99
		st.Groups[0].Members[0]++
		g, err := b.Group(b.ctx, "g")
		b.must(err)
		g.Members[0]++
		own.Members[0]++
		ana.SHA256.Stored[0]++
		st.Users[0].SHA512.Server[0]++
		st.Secret[0]++
		u, _, err := b.User(b.ctx, "ana")
		b.must(err)
		u.SHA256.Salt[0]++
		cs, err := b.Changes(b.ctx, 0)
		b.must(err)
		cs[0].Topic.Configs["k"] = "x"
		cs, err = b.Changes(b.ctx, 0)
		b.must(err)
		equal(b.t, "change", cs[0].Topic.Configs, map[string]string{"k": "v"})
	})
}

// testConcurrent runs commits, uploads and topic creations from 64 goroutines.
func testConcurrent(b *bench) {
	const callers, rounds = 64, 10
	topic := b.topic("t", callers)
	fences := make([]int, callers)
	var mu sync.Mutex
	blocks := map[int64]bool{}
	var wg sync.WaitGroup
	for i := range fences {
		p := tiers.PartitionID{Topic: topic.ID, Index: int32(i)}
		f := b.fence(p)
		wg.Go(func() {
			for n := range rounds {
				err := b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{{Group: fmt.Sprintf("g%02d", i), Partition: p, Gen: 1, Offset: tiers.Offset(n)}})
				if err != nil {
					b.t.Errorf("commit: %v", err)
				}
				// Every second call is rejected, which must not roll back the others.
				if err = b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{{Group: "x", Partition: p, Gen: 1}, {Group: "x", Partition: p, Gen: 2}}); tiers.KindOf(err) != tiers.StaleFence {
					b.t.Errorf("a commit of another history: %v", err)
				}
				first, err := b.ProducerIDs(b.ctx, b.ses, 10)
				if err != nil {
					b.t.Errorf("producer ids: %v", err)
				}
				mu.Lock()
				if blocks[first] || first%10 != 0 {
					b.t.Errorf("block %d twice", first)
				}
				blocks[first] = true
				mu.Unlock()
				if _, err := b.Offsets(b.ctx, "g00"); err != nil {
					b.t.Errorf("offsets: %v", err)
				}
			}
			s := tiers.RemoteSegment{ID: tiers.SegmentID{byte(i), 1}, Partition: p, Gen: 1, End: 9, Epochs: tiers.Lineage{{}}, Size: 1}
			if err := b.CopyStarted(b.ctx, f, s); err != nil {
				b.t.Errorf("start copy: %v", err)
			}
			if err := b.CopyFinished(b.ctx, f, s); err != nil {
				b.t.Errorf("finish copy: %v", err)
			}
			if _, err := b.CreateTopic(b.ctx, b.ses, control.NewTopic{Name: fmt.Sprintf("c%02d", i), Partitions: 1}); err != nil {
				b.t.Errorf("create topic: %v", err)
			}
		})
	}
	wg.Wait()
	st := b.dump()
	b.must(st.Valid())
	if len(st.Offsets) != callers || len(st.Segments) != callers || len(st.Topics) != callers+1 || st.Rev != callers+1 || st.NextProducer != callers*rounds*10 {
		b.t.Fatalf("%d offsets, %d segments, %d topics, revision %d, next producer id %d", len(st.Offsets), len(st.Segments), len(st.Topics), st.Rev, st.NextProducer)
	}
	for _, c := range st.Offsets {
		equal(b.t, c.Group, c.Offset, tiers.Offset(rounds-1))
	}
	cs, err := b.Changes(b.ctx, 0)
	b.must(err)
	for i, c := range cs {
		equal(b.t, "revision without a gap", c.Rev, control.Rev(i+1))
	}
}

func testReopen(b *bench) {
	b.fill()
	before := b.dump()
	changes, err := b.Changes(b.ctx, 0)
	b.must(err)
	old := b.ses
	b.Store = b.e.Reopen(b.t, b.Store)
	equal(b.t, "dump", b.dump(), before)
	again, err := b.Changes(b.ctx, 0)
	b.must(err)
	equal(b.t, "changes", again, changes)
	b.session()
	if b.ses.Epoch != old.Epoch+1 {
		b.t.Fatalf("node epoch %d after %d", b.ses.Epoch, old.Epoch)
	}
	first, err := b.ProducerIDs(b.ctx, b.ses, 1)
	b.must(err)
	equal(b.t, "producer ids go on", first, before.NextProducer)
	equal(b.t, "revisions go on", b.topic("later", 1).Rev, before.Rev+1)
	b.must(b.TrimChanges(b.ctx, 2))
	b.must(b.EndSnapshot(b.ctx, 3))
	b.must(b.EndSnapshot(b.ctx, 2)) // A lower number has no effect.
	b.Store = b.e.Reopen(b.t, b.Store)
	last, err := b.LastSnapshot(b.ctx)
	b.must(err)
	equal(b.t, "last snapshot", last, int64(3))
	_, err = b.Changes(b.ctx, 1)
	b.rejected(err, tiers.Conflict)
}

func testSurpass(b *bench) {
	b.fill()
	before := b.dump()
	b.must(b.Surpass(b.ctx, 40, 9000))
	b.must(b.Surpass(b.ctx, 3, 5)) // the values never decrease
	for _, topic := range b.topics() {
		for _, p := range topic.Partitions {
			equal(b.t, "epoch", p.Epoch, tiers.LeaderEpoch(40))
		}
	}
	equal(b.t, "epoch of a new topic", b.topic("later", 1).Partitions[0].Epoch, tiers.LeaderEpoch(40))
	first, err := b.ProducerIDs(b.ctx, b.ses, 1)
	b.must(err)
	equal(b.t, "producer id", first, int64(9000))
	after := b.dump()
	equal(b.t, "segments", after.Segments, before.Segments)
	e, producer := after.Unused()
	if e != 41 || producer <= 9001 {
		b.t.Fatalf("unused are epoch %d and producer id %d", e, producer)
	}
}
