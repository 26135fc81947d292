package local

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// encodeEpochs encodes Kafka's leader-epoch-checkpoint: version 0, the entry count, and one "epoch
// start" pair per line.
func encodeEpochs(l tiers.Lineage) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(l))
	for _, e := range l {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}

// decodeEpochs parses a leader-epoch-checkpoint. On error it also returns the entries before the
// first invalid one, which may describe batches that are no longer on disk.
func decodeEpochs(b []byte) (tiers.Lineage, error) {
	lines, err := checkpointLines(b)
	var l tiers.Lineage
	for i, line := range lines {
		e, lerr := parseEpoch(line)
		if lerr == nil {
			lerr = append(slices.Clip(l), e).Valid()
		}
		if lerr != nil {
			return l, fmt.Errorf("parse leader epoch checkpoint entry %d: %w", i, lerr)
		}
		l = append(l, e)
	}
	return l, err
}

func parseEpoch(line string) (tiers.EpochStart, error) {
	f := strings.Fields(line)
	if len(f) != 2 {
		return tiers.EpochStart{}, fmt.Errorf("line %q does not consist of a leader epoch and a start offset", line)
	}
	e, err := strconv.ParseInt(f[0], 10, 32)
	if err != nil {
		return tiers.EpochStart{}, err
	}
	s, err := strconv.ParseInt(f[1], 10, 64)
	if err != nil {
		return tiers.EpochStart{}, err
	}
	return tiers.EpochStart{Epoch: tiers.LeaderEpoch(e), Start: tiers.Offset(s)}, nil
}
