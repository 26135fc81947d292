package plugins

// CheckDecisions verifies that decisions are well formed and covered by the manifest. It does not
// apply safety limits. Segments after the last decision are kept.
func (m Manifest) CheckDecisions(p *Pass, ds []Decision) error {
	if len(ds) > len(p.Segments) {
		return Fail(Output, "the policy returned %d decisions for %d segments", len(ds), len(p.Segments))
	}
	mayExpire, reasons := m.Asks(MayExpire), max(1, len(m.Reasons)) // reason 0 is always valid
	for i, d := range ds {
		switch {
		case d.Action == Move || d.Action > Compact:
			return Fail(Output, "segment %d: the policy returned action %d, which this version does not support", p.Segments[i].Base, d.Action)
		case d.Action == Expire && !mayExpire:
			return Fail(Output, "segment %d: expiring a segment requires the capability %q in the policy's manifest", p.Segments[i].Base, MayExpire)
		case d.Tier > Remote:
			return Fail(Output, "segment %d: the policy returned storage tier %d, which this version does not support", p.Segments[i].Base, d.Tier)
		case int(d.Reason) >= reasons:
			return Fail(Output, "segment %d: the policy returned reason index %d, but the number of reasons in its manifest is %d", p.Segments[i].Base, d.Reason, len(m.Reasons))
		}
	}
	return nil
}

// CheckVerdicts is CheckDecisions for the records of a batch.
func (m Manifest) CheckVerdicts(b *Batch, vs []Verdict) error {
	if len(vs) != len(b.Records) {
		return Fail(Output, "the policy returned %d verdicts for %d records", len(vs), len(b.Records))
	}
	for i, v := range vs {
		r := &b.Records[i]
		switch {
		case v.Drop && !r.Superseded && !m.Asks(MayDropLatest):
			return Fail(Output, "offset %d: dropping the latest record of a key requires the capability %q in the policy's manifest", r.Offset, MayDropLatest)
		case !m.hasReason(v.Reason):
			return Fail(Output, "offset %d: the policy returned reason index %d, but the number of reasons in its manifest is %d", r.Offset, v.Reason, len(m.Reasons))
		case v.Replace != nil:
			if err := m.checkReplacement(r, v.Replace); err != nil {
				return Fail(Output, "offset %d: %w", r.Offset, err)
			}
		}
	}
	return nil
}

// hasReason reports whether i is a valid index. 0 is valid even without reasons.
func (m Manifest) hasReason(i uint16) bool { return i == 0 || int(i) < len(m.Reasons) }
