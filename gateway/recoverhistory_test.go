package gateway

// The history whose stores the tests of Recover lose.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// moment is the state of the stores at one time.
type moment struct {
	disk   *mem.FS
	bucket *memory.Bucket
}

// The moments of a history. The hold, the erasure and the topic "late" follow the backup.
const (
	beforeBackup = iota
	atBackup
	afterBackup
	latest
)

const (
	erasedKey  = "compacted-0-1"
	legalHold  = "strandline.legal.hold"
	historyEnd = time.Hour // after the start of the fake clock
)

type history struct {
	config  Config
	moments [latest + 1]moment
	backup  *memory.Bucket
	written map[string]map[tiers.Offset]string // the key of every record, by topic and offset
}

func writeHistory(t *testing.T) *history {
	t.Helper()
	h := &history{backup: memory.New(), written: map[string]map[tiers.Offset]string{}}
	onFakeClock(t, func(t *testing.T) {
		s := &site{t: t, config: testConfig(t), disk: mem.New(), objects: memory.New()}
		s.config.DataDir = "/data"
		s.start()
		create := func(name string, configs map[string]string) {
			_, err := s.api.CreateTopic(t.Context(), client.NewTopic{Name: name, Configs: configs})
			s.must(err)
			h.written[name] = map[tiers.Offset]string{}
		}
		create("classic", nil)
		create("compacted", map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"})
		create("switched", nil)
		create("native", map[string]string{"diskless.enable": "true"})
		for at := range h.moments {
			if at == afterBackup {
				create("late", nil)
			}
			h.write(s, at, 0)
			h.upload(s)
			administer(s, at)
			h.write(s, at, 1)
			offsets := kadm.Offsets{}
			offsets.Add(kadm.Offset{Topic: "classic", At: int64(at + 1), LeaderEpoch: -1})
			s.must(kadm.NewClient(kafkaClient(t, s.Node)).CommitAllOffsets(t.Context(), "group", offsets))
			time.Sleep(10 * time.Second) // the offsets and the commits reach the bucket
			if at == atBackup {
				copier := backup.NewCopier(s.objects, h.backup, backup.Options{})
				_, err := copier.Round(t.Context())
				copier.Close()
				s.must(err)
			}
			h.moments[at].disk, h.moments[at].bucket = killed(s.disk, s.objects)
		}
		h.config = s.config
	})
	return h
}

// write commits a transaction over all topics. The compacted one has a key that each transaction overwrites.
func (h *history) write(s *site, at, part int) {
	cl := kafkaClient(s.t, s.Node, kgo.TransactionalID("writer"))
	defer cl.Close()
	records := []*kgo.Record{{Topic: "compacted", Key: []byte("same"), Value: []byte("v")}}
	for topic := range h.written {
		for i := range 3 {
			key := fmt.Appendf(nil, "%s-%d-%d", topic, 2*at+part, i)
			records = append(records, &kgo.Record{Topic: topic, Key: key, Value: []byte("v")})
		}
	}
	s.must(cl.BeginTransaction())
	s.must(cl.ProduceSync(s.t.Context(), records...).FirstErr())
	s.must(cl.EndTransaction(s.t.Context(), kgo.TryCommit))
	for _, r := range records {
		h.written[r.Topic][tiers.Offset(r.Offset)] = string(r.Key)
	}
	time.Sleep(2 * time.Second) // for the markers
}

func (h *history) upload(s *site) {
	for topic := range h.written {
		s.must(s.api.Roll(s.t.Context(), topic, 0))
		s.must(s.api.Copy(s.t.Context(), topic, 0, true))
	}
}

func administer(s *site, at int) {
	ctx := s.t.Context()
	switch at {
	case beforeBackup:
		status, err := s.api.Switch(ctx, "switched", client.Switch{Action: client.SwitchStart})
		await.True(s.t, "the switch", func() bool {
			s.must(err)
			status, err = s.api.SwitchStatus(ctx, "switched")
			return status.Done
		})
	case afterBackup:
		_, err := s.api.StartErase(ctx, "compacted", strings.NewReader(erasedKey+"\n"), client.EraseOptions{})
		s.must(err)
		await.True(s.t, "the erasure", func() bool {
			requests, err := s.api.Erases(ctx, "compacted")
			return err == nil && !requests[0].EndedAt.IsZero()
		})
		s.must(s.api.AlterConfigs(ctx, "switched", map[string]*string{legalHold: new("true")}))
	case latest:
		_, err := s.api.Compact(ctx, "compacted", 0)
		s.must(err)
		s.must(s.api.AlterConfigs(ctx, "classic", map[string]*string{"local.retention.bytes": new("1")}))
		s.must(s.api.Retain(ctx, "classic", 0, true))
		s.must(s.api.AlterConfigs(ctx, "classic", map[string]*string{"local.retention.bytes": nil}))
	}
}

// records returns the keys of a topic's readable records by offset.
func (s *site) records(topic string) map[tiers.Offset]string {
	s.t.Helper()
	o, err := s.Broker().Owner(topic, 0)
	s.must(err)
	keys, decoder := map[tiers.Offset]string{}, batch.NewDecoder(1<<20)
	for next := o.View().LogStart; next < o.View().HighWatermark; {
		res, _ := o.Read(s.t.Context(), partition.ReadRequest{
			From: next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20,
		})
		next++ // past an unreadable offset
		for b, err := range batch.Split(res.Records) {
			s.must(err)
			next = max(next, b.Next())
			s.must(decoder.Records(b.Bytes, func(r batch.Record) bool {
				if !b.Control() {
					keys[r.Offset] = string(r.Key)
				}
				return true
			}))
		}
	}
	return keys
}
