package simulation

// The past of an installation, whose stores the table of `strandline recover` loses or rolls back.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// stage is a moment of the past. The legal hold, the erasure and the topic "late" follow the backup.
type stage int

const (
	lostStore stage = iota - 1
	beforeBackup
	atBackup
	afterBackup
	intactStore
)

func (s stage) String() string {
	return [...]string{"lost", "old", "backed-up", "recent", "intact"}[s+1]
}

const (
	pastErasedKey  = "compacted-0-1"
	pastAbortedKey = "aborted"
	pastHold       = "strandline.legal.hold"
	pastEnd        = 10 * time.Minute // after the start of the fake clock
)

// stores is the state of an installation whose nodes are down.
type stores struct {
	disks              []*mem.FS
	database, previous *model.Store   // of a cluster; previous may be nil
	bucket, backup     *memory.Bucket // backup may be nil
}

func (s stores) clone() (c stores) {
	c.bucket = s.bucket.CloneAnd(func() {
		c.database = s.database.Clone()
		for _, disk := range s.disks {
			c.disks = append(c.disks, disk.KillCopy())
		}
	})
	if s.previous != nil {
		c.previous = s.previous.Clone()
	}
	if s.backup != nil {
		c.backup = s.backup.Clone()
	}
	return c
}

// stores returns the live stores.
func (w *world) stores() stores {
	s := stores{database: w.database.Load(), bucket: w.bucket}
	for _, m := range w.machines {
		s.disks = append(s.disks, m.currentDisk())
	}
	return s
}

// savedStage has the stores of a stage, and where the records of each topic's only partition were.
type savedStage struct {
	stores
	onDisk    []map[string]local.Range // by machine
	inBucket  map[string]tiers.Offset
	committed int64 // by the group, in topic "classic"
}

type past struct {
	size   *deployment
	stages [intactStore + 1]savedStage
	backup *memory.Bucket
	// written has the key of every record, and final those that were served last, by topic and offset.
	written, final map[string]map[tiers.Offset]string
}

// play runs f in a new world of this size, whose nodes have not started.
func (d *deployment) play(t *testing.T, f func(*world)) {
	t.Helper()
	runWorld(t, t.Name(), func(ctx context.Context) *world { return d.newWorld(ctx, 0) }, func(w *world) {
		w.tune = func(c *gateway.Config) { defaults(c); manual(c) }
		var playing sync.WaitGroup
		playing.Go(func() { f(w) }) // a failed step ends this goroutine
		playing.Wait()
	})
}

func writePast(t *testing.T, size *deployment) *past {
	t.Helper()
	p := &past{size: size}
	p.written, p.final = map[string]map[tiers.Offset]string{}, map[string]map[tiers.Offset]string{}
	size.play(t, func(w *world) {
		w.start()
		create := func(name string, configs settings) {
			first := len(p.written) % len(w.machines) // each node leads a topic
			w.createOn(name, configs, slices.Concat(w.machines[first:], w.machines[:first])...)
			p.written[name] = map[tiers.Offset]string{}
		}
		create("classic", nil)
		create("switched", nil)
		create("compacted", settings{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"})
		create("native", settings{"diskless.enable": "true"})
		for at := range intactStore + 1 {
			if at == afterBackup {
				create("late", nil)
			}
			p.write(w, at, 0)
			for name := range p.written {
				w.machines[0].upload(&partition{topic: &topic{name: name}})
			}
			w.administer(at)
			p.write(w, at, 1)
			p.save(w, at)
		}
		for name := range p.written {
			p.final[name] = w.keys(name)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	return p
}

// write aborts a transaction over all topics, and commits another. The compacted topic has a key that each of those
// overwrites.
func (p *past) write(w *world, at stage, part int) {
	client := w.franz(kgo.TransactionalID("writer"))
	defer client.Close()
	records := []*kgo.Record{{Topic: "compacted", Key: []byte("same"), Value: []byte("v")}}
	var aborted []*kgo.Record
	for name := range p.written {
		aborted = append(aborted, &kgo.Record{Topic: name, Key: []byte(pastAbortedKey), Value: []byte("v")})
		for i := range 3 {
			key := fmt.Appendf(nil, "%s-%d-%d", name, 2*int(at)+part, i)
			records = append(records, &kgo.Record{Topic: name, Key: key, Value: []byte("v")})
		}
	}
	w.must(client.BeginTransaction())
	w.must(client.ProduceSync(w.ctx, aborted...).FirstErr())
	w.must(client.EndTransaction(w.ctx, kgo.TryAbort))
	w.must(client.BeginTransaction())
	w.must(client.ProduceSync(w.ctx, records...).FirstErr())
	w.must(client.EndTransaction(w.ctx, kgo.TryCommit))
	for _, r := range slices.Concat(aborted, records) {
		p.written[r.Topic][tiers.Offset(r.Offset)] = string(r.Key)
	}
	w.sleep(2 * time.Second) // for the markers
}

func (w *world) administer(at stage) {
	api := w.machines[0].admin()
	switch at {
	case beforeBackup:
		checked(api.Switch(w.ctx, "switched", admin.Switch{Action: admin.SwitchStart}))(w)
		w.await("the switch", func() bool { return checked(api.SwitchStatus(w.ctx, "switched"))(w).Done })
	case afterBackup:
		checked(api.StartErase(w.ctx, "compacted", strings.NewReader(pastErasedKey+"\n"), admin.EraseOptions{}))(w)
		w.await("the erasure", func() bool { return !checked(api.Erases(w.ctx, "compacted"))(w)[0].EndedAt.IsZero() })
		w.must(api.AlterConfigs(w.ctx, "switched", changesTo(settings{pastHold: "true"})))
	case intactStore:
		checked(api.Compact(w.ctx, "compacted", 0))(w)
		w.evictUploaded("classic")
	default:
	}
}

// evictUploaded makes every replica of a topic's only partition drop the segments that the bucket has.
func (w *world) evictUploaded(name string) {
	api, end := w.machines[0].admin(), w.leading(name).View().RemoteEnd
	w.must(api.AlterConfigs(w.ctx, name, changesTo(settings{"local.retention.bytes": "0"})))
	w.await("the eviction", func() bool {
		_ = api.Retain(w.ctx, name, 0, true) // the next attempt repeats it
		return w.leading(name).View().LocalLogStart >= end
	})
	w.must(api.AlterConfigs(w.ctx, name, map[string]*string{"local.retention.bytes": nil}))
}

func (p *past) save(w *world, at stage) {
	s := savedStage{inBucket: map[string]tiers.Offset{}, committed: int64(w.leading("classic").View().LogEnd)}
	client, offsets := w.franz(), kadm.Offsets{}
	defer client.Close()
	offsets.Add(kadm.Offset{Topic: "classic", At: s.committed, LeaderEpoch: -1})
	w.must(kadm.NewClient(client).CommitAllOffsets(w.ctx, "group", offsets))
	w.sleep(10 * time.Second) // the offsets and the commits reach the bucket
	if at == atBackup {
		p.backup = w.firstRound(w.machines[0])
	}
	for _, m := range w.machines {
		held := map[string]local.Range{}
		for _, o := range m.broker().Owners() {
			v, name := o.View(), o.Identity().Name.Topic
			held[name] = local.Range{From: v.LocalLogStart, To: v.LocalLogEnd}
			switch {
			case o.Identity().Seal.Sealed():
				s.inBucket[name] = v.LogEnd
			case o.Identity().Leads():
				s.inBucket[name] = v.RemoteEnd
			}
		}
		s.onDisk = append(s.onDisk, held)
	}
	s.stores = w.stores().clone()
	p.stages[at] = s
}

// leading waits for the leader of a topic's only partition.
func (w *world) leading(name string) (leader *owner.Owner) {
	w.await("a leader of "+name, func() bool {
		for _, m := range w.machines {
			if m.running() == nil {
				continue
			}
			if o, err := m.broker().Owner(name, 0); err == nil && o.Identity().Leads() && o.View().Err == nil {
				leader = o
			}
		}
		return leader != nil
	})
	return leader
}

// keys returns the keys of a topic's readable records by offset.
func (w *world) keys(name string) map[tiers.Offset]string {
	return w.readKeys(name, owner.ReadRequest{})
}

// committedKeys is keys for a consumer with read_committed.
func (w *world) committedKeys(name string) map[tiers.Offset]string {
	return w.readKeys(name, owner.ReadRequest{Isolation: owner.ReadCommitted})
}

func (w *world) readKeys(name string, request owner.ReadRequest) map[tiers.Offset]string {
	request.CurrentEpoch, request.FetchedEpoch, request.MaxBytes = tiers.NoEpoch, tiers.NoEpoch, 1<<20
	o, keys, decoder := w.leading(name), map[tiers.Offset]string{}, batch.NewDecoder(1<<20)
	for next := o.View().LogStart; next < o.View().HighWatermark; {
		request.From = next
		res, err := o.Read(w.ctx, request)
		next++ // past an unreadable offset
		if err != nil {
			continue
		}
		for b, err := range batch.Split(res.Records) {
			w.must(err)
			next = max(next, b.Next())
			aborted := slices.ContainsFunc(res.Aborted, func(t local.AbortedTxn) bool {
				return t.ProducerID == b.ProducerID && t.First <= b.BaseOffset && b.BaseOffset <= t.Last
			})
			w.must(decoder.Records(b.Bytes, func(r batch.Record) bool {
				if !b.Control() && !aborted {
					keys[r.Offset] = string(r.Key)
				}
				return true
			}))
		}
	}
	return keys
}

// ruin has the stage to which each store has returned.
type ruin struct {
	disks            []stage
	database, bucket stage
	backup           bool
}

func (r ruin) String() string {
	disks := strings.ReplaceAll(strings.Trim(fmt.Sprint(slices.Compact(slices.Clone(r.disks))), "[]"), " ", "+")
	return fmt.Sprintf("disk=%s,database=%s,bucket=%s,backup=%t", disks, r.database, r.bucket, r.backup)
}

// source returns the stage of the newer of the bucket and the backup.
func (r ruin) source() stage {
	if r.backup {
		return max(r.bucket, atBackup)
	}
	return r.bucket
}

// left returns what a ruin leaves.
func (p *past) left(w *world, r ruin) stores {
	s := stores{database: model.New(model.Options{}), bucket: memory.New()}
	for i, at := range r.disks {
		s.disks = append(s.disks, mem.New())
		if at != lostStore {
			s.disks[i] = p.stages[at].disks[i].KillCopy()
		}
	}
	database := mem.New()
	if r.database != lostStore {
		s.database, database = p.stages[r.database].database.Clone(), p.stages[r.database].disks[0]
	}
	if w.single() {
		names := slices.Clone(controlFiles)
		if r.database != lostStore {
			names = append(names, gateway.StartsFile)
		}
		w.putBack(s.disks[0], database, names...)
	}
	if r.bucket != lostStore {
		s.bucket = p.stages[r.bucket].bucket.Clone()
	}
	if r.backup {
		s.backup = p.backup.Clone()
	}
	return s
}

var controlFiles = []string{gateway.ControlFile, gateway.ControlFile + "-wal", gateway.ControlFile + "-logged"}

// putBack replaces files in a data directory by those of another copy.
func (w *world) putBack(disk, from *mem.FS, names ...string) {
	dir := w.machines[0].config().DataDir
	w.must(disk.MkdirAll(dir, 0o700))
	for _, name := range names {
		content, err := fsys.ReadFile(from, dir+"/"+name)
		if errors.Is(err, fs.ErrNotExist) {
			err = disk.RemoveAll(dir + "/" + name)
		} else if err == nil {
			err = fsys.WriteFileAtomic(disk, dir+"/"+name, content, 0o600)
		}
		w.must(err)
	}
}

// inherit gives the stores to a world that has not started, some time after they were written.
func (w *world) inherit(s stores) {
	w.sleep(pastEnd)
	w.bucket = s.bucket
	w.database.Store(s.database)
	for i, m := range w.machines {
		m.release = m.hold()
		m.crash(func(*mem.FS) *mem.FS { return s.disks[i] })
	}
}

// survives reports whether a store has the record at an offset.
func (p *past) survives(r ruin, name string, o tiers.Offset) bool {
	for i, at := range r.disks {
		if at != lostStore && p.stages[at].onDisk[i][name].From <= o && o < p.stages[at].onDisk[i][name].To {
			return true
		}
	}
	return o < p.stages[r.source()].inBucket[name]
}

// loses reports whether a ruin destroys any record of a topic.
func (p *past) loses(r ruin, name string) bool {
	lost := func(o tiers.Offset) bool { return !p.survives(r, name, o) }
	return slices.ContainsFunc(slices.Collect(maps.Keys(p.final[name])), lost)
}
