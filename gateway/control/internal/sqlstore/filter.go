package sqlstore

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// maxList is the number of values that one query can list for a column.
const maxList = 1024

// filter is a WHERE clause with its arguments. The zero value selects every row.
type filter struct {
	where string
	args  []any
}

// and adds a condition, in which each question mark stands for one of args.
func (f filter) and(condition string, args ...any) filter {
	var b strings.Builder
	if f.where == "" {
		b.WriteString("WHERE ")
	} else {
		b.WriteString(f.where + " AND ")
	}
	for i, part := range strings.Split(condition, "?") {
		if i > 0 {
			fmt.Fprintf(&b, "$%d", len(f.args)+i)
		}
		b.WriteString(part)
	}
	return filter{b.String(), slices.Concat(f.args, args)}
}

// in requires a column to have one of 1 to maxList values. The list is padded to a power of two,
// because engines keep every distinct statement prepared.
func in[T any](f filter, column string, values []T) filter {
	args := make([]any, 1<<bits.Len(uint(len(values)-1)))
	for i := range args {
		args[i] = values[min(i, len(values)-1)]
	}
	return f.and(column+" IN (?"+strings.Repeat(", ?", len(args)-1)+")", args...)
}

// partitions returns filters that together select the rows of ids in a table, and possibly other
// partitions of the same topics. There is one filter for each maxList topics.
func (f filter) partitions(table string, ids []tiers.PartitionID) (out []filter) {
	if len(ids) == 0 {
		return nil
	}
	var topics [][]byte
	seen := map[tiers.TopicID]bool{}
	for _, id := range ids {
		if !seen[id.Topic] {
			seen[id.Topic], topics = true, append(topics, id.Topic[:])
		}
	}
	byIndex := func(a, b tiers.PartitionID) int { return cmp.Compare(a.Index, b.Index) }
	first, last := slices.MinFunc(ids, byIndex).Index, slices.MaxFunc(ids, byIndex).Index
	for some := range slices.Chunk(topics, maxList) {
		out = append(out, in(f, table+".topic", some).and(table+".idx BETWEEN ? AND ?", int64(first), int64(last)))
	}
	return out
}
