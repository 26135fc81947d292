package undo

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers/partition"
)

const copyDisable = "remote.log.copy.disable"

// settings returns the overrides of the restored topic, with a note for each that differs from the original's.
// Those that the user has given stand over all others.
func (p *plan) settings(table *topicconfig.Table, given map[string]string) (set map[string]string, notes []string) {
	set = topicconfig.SetOf(control.Topic{Configs: p.of.Configs})
	hadPolicy := table.Config(set).Retention.Policy.Module != "" || p.of.Earlier[topicconfig.PolicyModule] != ""
	maps.Copy(set, given)
	change := func(name, value, why string) {
		if _, overridden := given[name]; overridden {
			return
		}
		set[name] = value
		notes = slices.DeleteFunc(notes, func(note string) bool { return strings.HasPrefix(note, name+" ") })
		if !strings.HasSuffix(name, ".config") { // it can hold secrets
			notes = append(notes, fmt.Sprintf("%s is set to %q, %s", name, value, why))
		}
	}
	if p.causes[trash.Shortened] {
		for _, name := range slices.Sorted(maps.Keys(p.of.Earlier)) {
			earlier := maps.Clone(set)
			earlier[name] = p.of.Earlier[name]
			if !topicconfig.DeletesMore(table.Config(set), table.Config(earlier)) { // a correction may keep even more
				change(name, earlier[name], "as before retention was shortened")
			}
		}
	}
	if !table.Config(p.of.Before).Keyed && table.Config(set).Keyed && !p.causes[trash.Shortened] {
		change(topicconfig.CleanupPolicy, "delete", "because the records were removed before the topic was compacted")
	}
	if p.causes[trash.Policy] && table.Config(set).Retention.Policy.Module != "" {
		change(topicconfig.PolicyModule, "", "because the policy would remove the records again")
	}
	_, replaced := given[topicconfig.PolicyModule]
	if hadPolicy && (replaced || p.causes[trash.Policy]) && table.Config(set).Retention.Policy.Module == "" {
		const unused = "because it had no effect under the policy"
		change("retention.ms", "-1", unused)
		change("retention.bytes", "-1", unused)
	}
	if topicconfig.Diskless(set) && table.Config(set).Retention.CopyPaused {
		change(copyDisable, "false", "because the restored records of an object-first topic must be uploaded")
	}
	p.liftLimits(table.Config(set), change)
	return set, notes
}

// liftLimits turns off the retention limits that the restored records exceed.
func (p *plan) liftLimits(c partition.Config, change func(name, value, why string)) {
	r := c.Retention
	const again = "because its limit of %d would remove restored records again"
	for _, m := range p.logs {
		if r.Policy.Module != "" || len(m.Pieces) == 0 {
			continue
		}
		if ts := m.Pieces[0].MaxTimestamp; r.Total.Age >= 0 && ts >= 0 && p.of.Now.Sub(time.UnixMilli(ts)) > r.Total.Age {
			change("retention.ms", "-1", fmt.Sprintf(again, r.Total.Age.Milliseconds()))
		}
		afterFirst := trash.Manifest{Pieces: m.Pieces[1:]}
		if r.Total.Bytes >= 0 && afterFirst.Size() >= r.Total.Bytes { // retention deletes whole segments
			change("retention.bytes", "-1", fmt.Sprintf(again, r.Total.Bytes))
		}
	}
}

// postpone moves the settings that an import cannot have from set to r, and returns the others.
func postpone(table *topicconfig.Table, set map[string]string, r *trash.Restore) map[string]*string {
	out := map[string]*string{}
	for name, value := range set {
		out[name] = &value
	}
	r.Hold, r.Diskless = table.Config(set).Retention.LegalHold, topicconfig.Diskless(set)
	if r.Hold { // it would keep the log start from being set
		out[topicconfig.LegalHold] = new("false")
	}
	if r.Diskless {
		delete(out, control.DisklessEnable)
		// An object-first topic does not inherit these.
		out[topicconfig.EnableRemote] = new("true")
		if out[topicconfig.CleanupPolicy] == nil && table.Static[topicconfig.CleanupPolicy] != "" {
			out[topicconfig.CleanupPolicy] = new("delete")
		}
	}
	return out
}
