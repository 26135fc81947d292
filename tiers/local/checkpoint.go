package local

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// checkpointLines parses the framing shared by Kafka's checkpoint files: a line with version 0, a
// line with the entry count, and the entries. If the framing is invalid, it returns the available
// lines with an error.
func checkpointLines(b []byte) ([]string, error) {
	text, whole := strings.CutSuffix(string(b), "\n")
	lines := strings.Split(text, "\n")
	if len(lines) < 2 || lines[0] != "0" {
		return nil, errors.New("the checkpoint file has no header: expected version 0 and an entry count")
	}
	n, err := strconv.Atoi(lines[1])
	lines = lines[2:]
	switch {
	case err != nil || n < 0:
		return lines, errors.New("the entry count of the checkpoint file is not a number")
	case n != len(lines):
		return lines, fmt.Errorf("the checkpoint file has %d entries, but its header declares %d", len(lines), n)
	case !whole:
		return lines, errors.New("the last line of the checkpoint file is truncated")
	}
	return lines, nil
}

// encodeOffsets encodes a disk checkpoint in Kafka's format, except that a partition is identified
// by hexadecimal topic ID and index, because topic names can be reused.
func encodeOffsets(m map[tiers.PartitionID]tiers.Offset) []byte {
	b := fmt.Appendf(nil, "0\n%d\n", len(m))
	for _, id := range slices.SortedFunc(maps.Keys(m), byID) {
		b = appendOffset(b, id, m[id])
	}
	return b
}

func byID(a, b tiers.PartitionID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// maxLineLen is an upper bound on the length of a checkpoint line.
const maxLineLen = 80

// appendOffset appends one line. It avoids fmt, because these files are written often and have a
// line for every partition.
func appendOffset(b []byte, id tiers.PartitionID, o tiers.Offset) []byte {
	b = hex.AppendEncode(b, id.Topic[:])
	b = strconv.AppendInt(append(b, ' '), int64(id.Index), 10)
	b = strconv.AppendInt(append(b, ' '), int64(o), 10)
	return append(b, '\n')
}

// decodeOffsets parses a checkpoint and rejects all of it on any error: a missing recovery point
// only costs time, but a wrong one loses data (C7).
func decodeOffsets(b []byte) (map[tiers.PartitionID]tiers.Offset, error) {
	lines, err := checkpointLines(b)
	if err != nil {
		return nil, err
	}
	m := make(map[tiers.PartitionID]tiers.Offset, len(lines))
	for i, line := range lines {
		id, o, err := parseOffset(line)
		if err != nil {
			return nil, fmt.Errorf("parse checkpoint entry %d: %w", i, err)
		}
		if _, twice := m[id]; twice {
			return nil, fmt.Errorf("checkpoint entry %d: duplicate partition %s", i, id)
		}
		m[id] = o
	}
	return m, nil
}

func parseOffset(line string) (id tiers.PartitionID, o tiers.Offset, err error) {
	f := strings.Fields(line)
	if len(f) != 3 {
		return id, 0, fmt.Errorf("line %q does not consist of a topic id, a partition and an offset", line)
	}
	if id.Topic, err = tiers.ParseTopicID(f[0]); err != nil {
		return id, 0, err
	}
	index, err := strconv.ParseInt(f[1], 10, 32)
	if err != nil {
		return id, 0, err
	}
	n, err := strconv.ParseInt(f[2], 10, 64)
	if err != nil {
		return id, 0, err
	}
	if index < 0 || n < 0 {
		return id, 0, fmt.Errorf("line %q has a negative partition or offset", line)
	}
	id.Index = int32(index)
	return id, tiers.Offset(n), nil
}
