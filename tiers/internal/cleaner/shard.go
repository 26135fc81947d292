package cleaner

const hashSpace = 1 << 62

// shard is the keys whose hashes lie in [from, end). It uses other bits than the key map's slots.
type shard struct{ from, end uint64 }

func (s shard) has(h keyHash) bool { return h.lo%hashSpace-s.from < s.end-s.from }

// DecideAll maps and decides the whole log in one round. If the keys do not fit the key map, it
// splits them by hash and reads the log once for each shard. The policy therefore sees every
// record once, its decisions do not depend on the size of the map, and all of them are made before
// the first rewrite (EC1). After an error, the round must not be applied.
func (l *Log) DecideAll(keys *KeyMap) (*Round, error) {
	r := l.newRound(keys, l.Start)
	d := &decider{Round: r}
	for from, width := uint64(0), uint64(hashSpace); from < hashSpace; {
		keys.reset()
		r.shard, r.End = shard{from, min(from+width, hashSpace)}, l.End()
		if err := r.mapRange(l.Start, r.End, true); err != nil {
			return r, err
		}
		if r.End < l.End() { // the map is full
			width = max(width/2, 1)
			continue
		}
		if err := d.scan(); err != nil {
			return r, err
		}
		if from = r.shard.end; 3*keys.used < keys.limit {
			width *= 2
		}
	}
	if rules, ok := l.Policy.(ruleReporter); ok {
		r.ruleReport = rules.RuleReport()
	}
	return r, d.finish()
}
