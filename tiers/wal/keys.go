package wal

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	dataPrefix  = remote.WALPrefix + "data/"
	indexPrefix = remote.WALPrefix + "index/"

	// The keys of format level 1.
	checkpointFormat = indexPrefix + "checkpoint-%010d-%020d"
	commitFormat     = indexPrefix + "commit-%010d-%020d-%020d"

	// The keys of format level 2 sort by position, so a listing can start after all deleted ones.
	numberedPrefix   = indexPrefix + "log/"
	numberedFormat   = numberedPrefix + "%010d-%020d.%s"
	suffixCheckpoint = "checkpoint"
	suffixCommit     = "commit"
	suffixLarge      = "large"
	startKey         = indexPrefix + "start"

	// keptCheckpoints allows a replay to fall back if the newest checkpoint is corrupt.
	keptCheckpoints = 2
)

func (p position) key(suffix string) string {
	return fmt.Sprintf(numberedFormat, p.generation, p.seq, suffix)
}

func (p *position) layout(c *codec) { varint(c, &p.generation, &p.seq) }

func (k *checkpoint) key() string {
	if k.extended {
		return k.position.key(suffixCheckpoint)
	}
	return fmt.Sprintf(checkpointFormat, k.generation, k.seq)
}

// indexName is a checkpoint or commit-log object that ends with the entry at its position. A
// commit-log object has at least the entries from first. Objects can overlap.
type indexName struct {
	position
	first    int64
	key      string
	numbered bool // the key is of format level 2
}

// commitLogNames lists the checkpoints and commit-log objects of a bucket, oldest first.
type commitLogNames struct {
	checkpoints, commits []indexName
	numbered             bool // some key is of format level 2
}

// listCommitLog lists the commit log. A versioned bucket keeps a marker for every deleted key and
// must skip it in each listing, so the listing begins at the position in the start object. That
// object is only a hint: without it, or if no checkpoint follows it, everything is listed.
func listCommitLog(ctx context.Context, b remote.Bucket) (commitLogNames, error) {
	start, corrupt, err := readObject(ctx, b, startKey, func(raw []byte) (p position, err error) {
		err = decode(magicStart, raw, p.layout)
		return p, err
	})
	if err != nil {
		return commitLogNames{}, err
	}
	if corrupt == "" {
		names, err := listNames(ctx, b, remote.ListOptions{Prefix: numberedPrefix, StartAfter: start.key("")})
		if err != nil || len(names.checkpoints) > 0 {
			return names, err
		}
	}
	return listNames(ctx, b, remote.ListOptions{Prefix: indexPrefix})
}

func listNames(ctx context.Context, b remote.Bucket, options remote.ListOptions) (commitLogNames, error) {
	var names commitLogNames
	for o, err := range b.List(ctx, options) {
		if err != nil {
			return names, unavailable(err)
		}
		names.add(o)
	}
	slices.SortStableFunc(names.checkpoints, func(a, b indexName) int { return a.compare(b.position) })
	slices.SortStableFunc(names.commits, func(a, b indexName) int {
		return cmp.Or(cmp.Compare(a.generation, b.generation), cmp.Compare(a.first, b.first))
	})
	return names, nil
}

// add ignores fences, and keys that this package did not write.
func (n *commitLogNames) add(o remote.Object) {
	name, suffix := indexName{key: o.Key}, ""
	scan := func(format string, fields ...any) bool {
		_, err := fmt.Sscanf(o.Key, format, fields...)
		return err == nil
	}
	switch generation, seq := &name.generation, &name.seq; {
	case scan(numberedFormat, generation, seq, &suffix) && name.position.key(suffix) == o.Key:
		name.first, name.numbered, n.numbered = name.seq, true, true
	case scan(checkpointFormat, generation, seq) && fmt.Sprintf(checkpointFormat, *generation, *seq) == o.Key:
		suffix = suffixCheckpoint
	case scan(commitFormat, generation, &name.first, seq) && rangedKey(name.position, name.first) == o.Key:
		suffix = suffixCommit
	default:
		return
	}
	if suffix == suffixCheckpoint {
		n.checkpoints = append(n.checkpoints, name)
	} else if suffix == suffixLarge || suffix == suffixCommit && (!name.numbered || !isFence(o.Size)) {
		n.commits = append(n.commits, name)
	}
}

func rangedKey(last position, first int64) string {
	return fmt.Sprintf(commitFormat, last.generation, first, last.seq)
}

// head returns the newest position that the bucket names.
func (n *commitLogNames) head() (head position) {
	for _, name := range slices.Concat(n.checkpoints, n.commits) {
		if name.compare(head) > 0 {
			head = name.position
		}
	}
	return head
}

// superseded reports whether a replaced node wrote the entry at p after a later generation had
// begun without it.
func (n *commitLogNames) superseded(p position) bool {
	for _, k := range n.checkpoints {
		if k.generation > p.generation && k.seq < p.seq {
			return true
		}
	}
	for i := len(n.commits) - 1; i >= 0 && n.commits[i].generation > p.generation; i-- {
		if n.commits[i].first <= p.seq {
			return true
		}
	}
	return false
}

// obsolete returns the keys that precede the kept checkpoints. start is where listings may begin
// once those keys are deleted. It is zero while a key of format level 1 remains.
func (n *commitLogNames) obsolete() (keys []string, start position) {
	cut := len(n.checkpoints) - keptCheckpoints
	if cut < 0 {
		return nil, start
	}
	oldest := n.checkpoints[cut].position
	start = oldest
	for i, name := range slices.Concat(n.checkpoints, n.commits) {
		if i < cut || i >= len(n.checkpoints) && name.compare(oldest) <= 0 {
			keys = append(keys, name.key)
		} else if !name.numbered {
			start = position{}
		}
	}
	return keys, start
}
