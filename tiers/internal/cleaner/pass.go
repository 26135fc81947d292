package cleaner

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// Host is the partition that a Pass compacts. The methods that read or change the log fail once
// it or its settings have changed since the pass began (CMP-K6).
type Host interface {
	// Describe returns the units below limit, and sets the fields of log that depend on the state of
	// the partition. With aged, it stops at the first unit that min.compaction.lag.ms protects.
	Describe(ctx context.Context, log *Log, limit tiers.Offset, aged bool) ([]Unit, error)
	// Pace is called for all bytes that are read or written. It may wait, and fails once ctx has ended.
	Pace(ctx context.Context, bytes int) error
	// ReserveDisk waits until there is room for the temporary files of a rewrite.
	ReserveDisk(ctx context.Context, bytes int64) (release func(), _ error)
	// NewCleaned creates the temporary files of a rewrite.
	NewCleaned(ctx context.Context, from, end tiers.Offset) (*local.Cleaned, error)
	// Install replaces the local segments that out covers, after the remote segments old if there are any.
	Install(ctx context.Context, out *local.Cleaned, f *local.SegmentFiles, old []tiers.SegmentID) error
	// Publish records the committed replacements in the bucket, unless a pass did so after since.
	Publish(ctx context.Context, since time.Time) error
	// MarkRewritten records that the topic has rewrites which plain compaction cannot repeat (CMP-K14).
	MarkRewritten(ctx context.Context) error
	// Excise removes the records at offsets, which lie below end, from all replicas.
	Excise(ctx context.Context, offsets []tiers.Offset, end tiers.Offset) error
	SaveCheckpoint(ctx context.Context, c Checkpoint) error
}

// Progress is written by a Pass and read by the partition's loop.
type Progress struct {
	Phase     atomic.Value // string
	BytesRead atomic.Int64
}

// Compactor is a loaded compaction policy. The caller must Close it.
type Compactor interface {
	plugins.Compactor
	Manifest() plugins.Manifest
	Close()
}

// Pass is a compaction pass, a dry run or a step of an excision. It belongs to one goroutine.
type Pass struct {
	Host     Host
	Reader   *read.Reader
	Progress *Progress

	Rules          Log                                      // the fields of a Log that depend only on settings
	Policy, Shadow func(context.Context) (Compactor, error) // either may be nil
	PolicyInterval time.Duration                            // the longest time between passes with a policy; 0: no limit
	SegmentBytes   int64
	Window         time.Duration // see Round.Groups
	MapBytes       int64
	Probation      bool // the policy must not drop a survivor
	WholeLog       bool // Explain also covers the committed records that no pass could reach yet
	Began          Goal // the log when the pass began
	// Examined has the segments that the pass may skip, by fingerprint. Run replaces it, and never changes the map.
	Examined map[uint64]Examined

	Result      CompactionResult // the caller sets At
	ExcisionErr error            // why the replicas could not remove deleted keys together
	Merged      *Merged          // set while Merge writes a segment
	Stalled     time.Duration    // for how long Host.Install has held up the partition's appends
	KeptNewest  bool             // a record stays only until a newer one arrives

	keys    *KeyMap
	units   []Unit   // of the current round
	reasons []string // of the policy
	scanner Scanner
	ranking ranking // of the policy

	findings findings // of the last round

	separable bool // the policy has rules, and leaves superseded records to plain compaction
	previews  bool // the counts must cover all keys, even if they do not fit the key map
}

// Free drops the key map and the buffers of a pass that has run.
func (p *Pass) Free() { p.keys, p.units, p.ranking, p.scanner = nil, nil, nil, Scanner{} }

func (p *Pass) hasPolicy() bool { return p.Policy != nil || p.Shadow != nil }

// Run compacts the log in rounds, starting at a checkpoint. If it fails, Result counts only the
// changes that were installed, and the error describes them.
func (p *Pass) Run(ctx context.Context, checkpoint Checkpoint) error {
	err := p.runRounds(ctx, checkpoint, Never)
	if errors.Is(err, plugins.ErrDropLimit) && p.separable { // a mistake in the rules must not fill the disk
		p.Policy, p.Shadow = nil, nil
		err = errors.Join(err, p.runRounds(ctx, checkpoint, p.Rules.Now))
	}
	p.ExcisionErr = p.Result.WithChanges(p.ExcisionErr)
	return p.Result.WithChanges(err)
}

func (p *Pass) runRounds(ctx context.Context, checkpoint Checkpoint, due int64) error {
	if p.hasPolicy() && p.PolicyInterval > 0 {
		due = p.Rules.Now + p.PolicyInterval.Milliseconds()
	}
	p.findNewest(ctx)
	for end, more := view.NoLimit, true; more; {
		log, err := p.open(ctx, end, true)
		if err != nil || len(log.Segments) == 0 {
			return err
		}
		end = log.End()
		from := min(max(checkpoint.FirstDirty, log.Start), end)
		round, err := p.decide(ctx, log, from, int64(end-from))
		if err != nil {
			return err
		}
		p.Result.Probation = p.Probation && (round.Undeferred[PolicyDropped] > 0 || round.redacts())
		if p.Result.Probation {
			round.Records = round.Undeferred
			p.Result.add(round)
			return nil
		}
		if err := p.apply(ctx, round); err != nil {
			round.abandon()
			p.Result.add(round)
			return err
		}
		p.Result.add(round)
		p.remember(round)
		p.findings = round.findings
		// Another round continues with the records that did not fit the key map or the excision.
		more = round.End < end || len(round.Excisable) > 0 && round.Records[Unreplicated] > 0
		due, p.KeptNewest = min(due, round.Due), round.Records[Newest] > 0
		checkpoint.FirstDirty, checkpoint.Due = round.End, due
		if more || p.ExcisionErr != nil {
			checkpoint.Due = log.Now // resume after an interruption
		}
		if err := p.Host.SaveCheckpoint(ctx, checkpoint); err != nil {
			return err
		}
	}
	return nil
}

// findNewest sets Rules.NewestEnd. Only a leader can read as a consumer does, and only a leader
// removes the last record of a key. A failed read does not hold up compaction.
func (p *Pass) findNewest(ctx context.Context) {
	if v := p.Reader.Latest(); v.Leads && !p.Rules.Uncompacted {
		if o, err := p.Reader.StartOfLast(ctx, v, 1); err == nil && o < v.LastStable {
			p.Rules.NewestEnd = o + 1
		}
	}
}

// open describes the log below limit as it is now.
func (p *Pass) open(ctx context.Context, limit tiers.Offset, aged bool) (log *Log, err error) {
	log = new(p.Rules)
	log.Aborted = map[int64][]local.AbortedTxn{}
	if p.units, err = p.Host.Describe(ctx, log, limit, aged); err != nil || len(p.units) == 0 {
		return log, err
	}
	for _, u := range p.units {
		u.Read = func(visit func(batch.Batch) error) error { return p.read(ctx, u, visit) }
		log.Segments = append(log.Segments, u.Segment)
	}
	v, drop := p.Reader.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return nil, v.Err
	}
	aborted, err := p.Reader.AbortedToRemove(ctx, v, max(v.LogStart, p.skipUnchanged(log)), log.End())
	for _, txn := range aborted {
		log.Aborted[txn.ProducerID] = append(log.Aborted[txn.ProducerID], txn)
	}
	return log, err
}

// decide runs the read-only steps of a round. The first call allocates a map for up to maxKeys keys.
func (p *Pass) decide(ctx context.Context, log *Log, from tiers.Offset, maxKeys int64) (*Round, error) {
	if p.Policy != nil {
		policy, err := p.Policy(ctx)
		if err != nil {
			return nil, err
		}
		defer policy.Close()
		m := policy.Manifest()
		log.Policy, p.reasons, log.CountNewer = log.restricted(policy), m.Reasons, m.Needs.Newer
		log.DropAborted = log.Uncompacted && m.Asks(plugins.MayReplace)
		rules, ok := policy.(ruleReporter)
		p.separable = ok && len(rules.RuleReport().Rules) > 0 && m.DropSuperseded && !log.Uncompacted
		p.Progress.Phase.Store("mapping")
		if p.ranking, err = log.rank(policy, p.MapBytes); err != nil {
			return nil, err
		}
	}
	if p.Shadow != nil {
		shadow, err := p.Shadow(ctx)
		if err == nil {
			defer shadow.Close()
			_, err = log.rank(shadow, p.MapBytes)
		}
		if err != nil {
			p.Result.ShadowErr = err
		} else {
			log.Shadow, log.CountNewer = log.restricted(shadow), log.CountNewer || shadow.Manifest().Needs.Newer
		}
	}
	if p.keys == nil {
		p.keys = log.newKeyMap(p.MapBytes, maxKeys)
	}
	if p.hasPolicy() || p.previews {
		p.Progress.Phase.Store("deciding")
		return log.DecideAll(p.keys)
	}
	p.Progress.Phase.Store("mapping")
	round, err := log.Map(p.keys, from)
	if err != nil {
		return nil, err
	}
	p.Progress.Phase.Store("deciding")
	return round, round.Decide()
}

// Explain decides the first round and changes nothing. It lists the decisions about a key or an
// offset, if one of them is not nil, or else a sample of the policy's changes.
func (p *Pass) Explain(ctx context.Context, key []byte, offset *tiers.Offset, sample bool) error {
	p.findNewest(ctx)
	log, err := p.open(ctx, view.NoLimit, true)
	if v := p.Reader.Latest(); err == nil && p.WholeLog && v.LogStart < v.LastStable {
		p.coverCommitted(ctx, log, v)
	}
	if err != nil || len(log.Segments) == 0 {
		return err
	}
	round, err := p.examine(ctx, log, key, offset, sample)
	if round != nil {
		p.Result.add(round)
	}
	return err
}

// examine decides the records of a dry run. It returns no round if there is no record at offset.
func (p *Pass) examine(ctx context.Context, log *Log, key []byte, offset *tiers.Offset, sample bool) (*Round, error) {
	log.DryRun, log.Key, p.Result.End = true, key, log.End()
	log.Replicated = log.Replicated && log.MaxExcisable == 0 // a pass would run as many excisions as it needs
	if offset != nil {
		rec, found, err := log.Find(*offset)
		if err != nil || !found {
			return nil, err
		}
		if log.Key = rec.Key; rec.Key == nil {
			log.Offset = offset
		}
	}
	maxKeys := int64(log.End() - log.Start)
	if log.Key != nil || log.Offset != nil {
		maxKeys, log.MaxDropPercent = 1, 100
		log.Explain = func(d Decision) {
			if offset == nil || d.Offset == *offset {
				p.addDecision(d)
			}
		}
	} else if sample {
		log.Explain = p.sampler()
	}
	return p.decide(ctx, log, log.Start, maxKeys)
}
