package importer

// The text files of a Kafka log directory.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// readLines returns the fields of each line that has any. A missing file has no lines.
func readLines(path string) (lines [][]string, _ error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		if fields := strings.Fields(line); len(fields) > 0 {
			lines = append(lines, fields)
		}
	}
	return lines, nil
}

// readEntries reads a checkpoint file: the version 0, a count, and that many lines of width fields,
// of which the last two are a 32-bit number and an offset.
func readEntries(path string, width int, f func(fields []string, n int32, offset tiers.Offset)) error {
	lines, err := readLines(path)
	if err != nil || len(lines) == 0 {
		return err
	}
	if len(lines) < 2 || strings.Join(lines[0], " ") != "0" ||
		strings.Join(lines[1], " ") != strconv.Itoa(len(lines)-2) {
		return fmt.Errorf("%s is not a complete checkpoint file of version 0: "+
			"restore it, or remove it from a copy of the directory", path)
	}
	for _, fields := range lines[2:] {
		n, err1 := strconv.ParseUint(fields[max(len(fields)-2, 0)], 10, 31)
		offset, err2 := strconv.ParseUint(fields[len(fields)-1], 10, 62)
		if len(fields) != width || err1 != nil || err2 != nil {
			return fmt.Errorf("%s: malformed entry %q", path, strings.Join(fields, " "))
		}
		f(fields, int32(n), tiers.Offset(offset))
	}
	return nil
}

type checkpoint map[tiers.TopicPartition]tiers.Offset

func readCheckpoint(path string) (checkpoint, error) {
	c := checkpoint{}
	return c, readEntries(path, 3, func(fields []string, index int32, offset tiers.Offset) {
		c[tiers.TopicPartition{Topic: fields[0], Partition: index}] = offset
	})
}

func (c checkpoint) of(tp tiers.TopicPartition) tiers.Offset {
	if offset, ok := c[tp]; ok {
		return offset
	}
	return tiers.NoOffset
}

// readEpochs returns where a partition's oldest leader epoch starts, or NoOffset, and its newest epoch.
// Kafka moves that offset along with the log start.
func readEpochs(dir string) (start tiers.Offset, newest tiers.LeaderEpoch, err error) {
	start, newest = tiers.NoOffset, tiers.NoEpoch
	err = readEntries(filepath.Join(dir, "leader-epoch-checkpoint"), 2,
		func(_ []string, epoch int32, offset tiers.Offset) {
			newest = max(newest, tiers.LeaderEpoch(epoch))
			if start == tiers.NoOffset {
				start = offset
			}
		})
	return start, newest, err
}

// readTopicID returns the topic ID of a partition, which is empty before Kafka 2.8.
func readTopicID(dir string) (string, error) {
	path := filepath.Join(dir, "partition.metadata")
	lines, err := readLines(path)
	if err != nil || len(lines) == 0 {
		return "", err
	}
	for _, fields := range lines {
		if len(fields) == 2 && fields[0] == "topic_id:" {
			if id, err := tiers.ParseTopicID(fields[1]); err == nil {
				return id.String(), nil
			}
		}
	}
	return "", fmt.Errorf("%s has no valid topic_id", path)
}
