package cleaner

// Thinning keeps the last record of each group, and the policy defines the groups. Before the first verdict, the
// pass reads the log once for each level of thinning, and offers the groups to a key map. Whenever two records of
// a group meet there, the one with the lower timestamp or offset is not the last, whatever follows. If the map
// fills up, these findings therefore stay valid, and the pass continues with shards of the groups.

import (
	"errors"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// thinner is a policy that can divide records into groups. See rules.Stage.
type thinner interface {
	Levels() int
	Group(level int, r *plugins.Record, now int64) ([]byte, error)
	UseRanking(notLast func(level int, o tiers.Offset) bool)
}

const pageOffsets = 4096

// ranking has a bit for each record that is not the last of its group. Only pages with such a record exist.
type ranking map[rankingPage]bitset

type rankingPage struct {
	level  int
	number tiers.Offset
}

func (r ranking) add(level int, o tiers.Offset) {
	page := rankingPage{level, o / pageOffsets}
	bits := r[page]
	bits.set(int(o % pageOffsets))
	r[page] = bits
}

func (r ranking) notLast(level int, o tiers.Offset) bool {
	bits := r[rankingPage{level, o / pageOffsets}]
	return bits.has(int(o % pageOffsets))
}

// giveTo passes the ranking to an instance of the policy for which it was made.
func (r ranking) giveTo(policy plugins.Compactor) {
	if t, ok := policy.(thinner); ok {
		t.UseRanking(r.notLast)
	}
}

// rank prepares a policy that thins, with a key map of at most mapBytes.
func (l *Log) rank(policy plugins.Compactor, mapBytes int64) (ranking, error) {
	found := ranking{}
	t, ok := policy.(thinner)
	if !ok || t.Levels() == 0 {
		return found, nil
	}
	if !l.Uncompacted {
		return nil, plugins.Fail(plugins.Config, "%w", plugins.ErrThinsCompacted)
	}
	found.giveTo(policy)
	r := ranker{
		log: l, policy: t, found: found, decoder: batch.NewDecoder(l.MaxBatchBytes),
		groups: NewKeyMap(mapBytes, int64(l.End()-l.Start), Survivor{Timestamp: true}),
	}
	for r.level = range t.Levels() {
		if err := eachShard(r.groups, r.scan); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// ranker holds the state of Log.rank.
type ranker struct {
	log     *Log
	policy  thinner
	found   ranking
	decoder *batch.Decoder
	groups  *KeyMap
	level   int
	shard   shard
	record  plugins.Record
}

func (r *ranker) scan(s shard) (fits bool, _ error) {
	r.shard = s
	for _, seg := range r.log.Segments {
		if seg.unchanged != nil { // a segment with a member of a group is never skipped
			continue
		}
		if err := seg.Read(r.visitBatch); errors.Is(err, errMapEnd) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}

func (r *ranker) visitBatch(b batch.Batch) (failed error) {
	if _, aborted := r.log.abortedTxn(b.Header); aborted || b.Control() || r.log.givenUp(b.Header) {
		return nil
	}
	err := r.decoder.Records(b.Bytes, func(rec batch.Record) bool {
		if rec.Offset >= r.log.Start {
			failed = r.offer(&rec)
		}
		return failed == nil
	})
	if err != nil {
		return r.log.undecodable(b.Header, err)
	}
	return failed
}

func (r *ranker) offer(rec *batch.Record) error {
	r.record = plugins.Record{
		Offset: rec.Offset, Timestamp: rec.Timestamp, Key: rec.Key, Value: rec.Value, Headers: r.record.Headers[:0],
	}
	for _, h := range rec.Headers {
		r.record.Headers = append(r.record.Headers, plugins.Header(h))
	}
	group, err := r.policy.Group(r.level, &r.record, r.log.Now)
	hash := r.groups.hash(group)
	if err != nil || group == nil || !r.shard.has(hash) {
		return err
	}
	last, before := r.groups.find(hash), tiers.NoOffset
	if last != nil {
		before = last.offset()
	}
	switch fits := r.groups.offer(hash, rec.Offset, rec.Timestamp, true); {
	case !fits:
		return errMapEnd
	case last == nil:
	case last.offset() == rec.Offset:
		r.found.add(r.level, before)
	default:
		r.found.add(r.level, rec.Offset)
	}
	return nil
}
