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
	err := eachShard(keys, func(s shard) (fits bool, _ error) {
		r.shard, r.End = s, l.End()
		if err := r.mapRange(l.Start, r.End, true); err != nil || r.End < l.End() {
			return false, err
		}
		return true, d.scan()
	})
	if err != nil {
		return r, err
	}
	if a, ok := l.Policy.(annotator); ok {
		r.findings = findings{a.Undecided(), a.ShortestAge()}
	}
	if rules, ok := l.Policy.(ruleReporter); ok {
		r.ruleReport = rules.RuleReport()
	}
	return r, d.finish()
}

// eachShard visits shards that cover all hashes, each with an empty map. It divides a shard that does not fit.
func eachShard(keys *KeyMap, visit func(shard) (fits bool, _ error)) error {
	for from, width := uint64(0), uint64(hashSpace); from < hashSpace; {
		keys.reset()
		s := shard{from, min(from+width, hashSpace)}
		fits, err := visit(s)
		if err != nil {
			return err
		}
		if !fits {
			width = max(width/2, 1)
			continue
		}
		from = s.end
		if 3*keys.used < keys.limit {
			width *= 2
		}
	}
	return nil
}
