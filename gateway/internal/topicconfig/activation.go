package topicconfig

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Keys of Topic.Configs that are not settings.
const (
	// spareAged marks rules that were activated with format.SparedAges in force. The percentage limit may be
	// all that holds back a mistake in older ones.
	spareAged = Rules + ".spare.aged"
	// activated holds "HASH MILLISECONDS", so that a replica with an empty disk knows when the compaction policy was
	// activated. The hash identifies that policy, which can also change with the node's defaults.
	activated = CompactionModule + ".activated"
)

// MarkActivation records in next that the topic gets new rules or another compaction policy. now is the later of the
// node's and the store's time. It never raises the format level.
func (s *Table) MarkActivation(before, next map[string]string, level format.Level, now time.Time) {
	if max(level, s.LevelOf(next)) < format.SparedAges {
		return
	}
	if next[Rules] != "" && next[Rules] != before[Rules] {
		next[spareAged] = "true"
	}
	was, c := s.Config(before).Compaction, s.Config(next).Compaction
	if c.Policy != (partition.Policy{}) && (before == nil || policyHash(was) != policyHash(c)) {
		next[activated] = fmt.Sprintf("%s %d", policyHash(c), now.UnixMilli())
	}
}

// keepActivation copies the marks that still apply to next.
func (s *Table) keepActivation(before, next map[string]string) {
	if mark, ok := before[spareAged]; ok && next[Rules] == before[Rules] {
		next[spareAged] = mark
	}
	if mark, ok := before[activated]; ok && activationOf(s.Config(next).Compaction, before) > 0 {
		next[activated] = mark
	}
}

func policyHash(c partition.Compaction) string {
	p := c.Policy
	text := fmt.Appendf(nil, "%t %q", c.Uncompacted, []string{p.Module, p.Settings, p.DataSet, p.Format, p.Rules})
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// activationOf returns the time that set records for the policy of c, or 0.
func activationOf(c partition.Compaction, set map[string]string) int64 {
	hash, text, _ := strings.Cut(set[activated], " ")
	at, err := strconv.ParseInt(text, 10, 64)
	if err != nil || hash != policyHash(c) {
		return 0
	}
	return at
}
