package wal

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	dataPrefix       = remote.WALPrefix + "data/"
	indexPrefix      = remote.WALPrefix + "index/"
	checkpointFormat = indexPrefix + "checkpoint-%010d-%020d"
	commitFormat     = indexPrefix + "commit-%010d-%020d-%020d"

	// keptCheckpoints allows a replay to fall back if the newest checkpoint is corrupt.
	keptCheckpoints = 2
)

func checkpointKey(p position) string { return fmt.Sprintf(checkpointFormat, p.generation, p.seq) }

// commitName names the commit-log object with the entries from first to seq. Ranges can overlap
// after a retry, or when several nodes publish.
type commitName struct {
	position
	first int64
}

func (n commitName) key() string { return fmt.Sprintf(commitFormat, n.generation, n.first, n.seq) }

// commitLogNames lists the checkpoints and commit-log objects of a bucket, oldest first.
type commitLogNames struct {
	checkpoints []position
	commits     []commitName
}

func listCommitLog(ctx context.Context, b remote.Bucket) (commitLogNames, error) {
	var names commitLogNames
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: indexPrefix}) {
		if err != nil {
			return names, unavailable(err)
		}
		var n commitName
		if _, err := fmt.Sscanf(o.Key, checkpointFormat, &n.generation, &n.seq); err == nil && checkpointKey(n.position) == o.Key {
			names.checkpoints = append(names.checkpoints, n.position)
		} else if _, err := fmt.Sscanf(o.Key, commitFormat, &n.generation, &n.first, &n.seq); err == nil && n.key() == o.Key {
			names.commits = append(names.commits, n)
		}
	}
	return names, nil
}

// head returns the newest position that the bucket names.
func (n commitLogNames) head() (head position) {
	if len(n.checkpoints) > 0 {
		head = n.checkpoints[len(n.checkpoints)-1]
	}
	for _, c := range n.commits {
		if c.compare(head) > 0 {
			head = c.position
		}
	}
	return head
}

// superseded reports whether a replaced node wrote the entry at p after a later generation had
// begun without it.
func (n commitLogNames) superseded(p position) bool {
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

// obsolete returns the keys that precede the kept checkpoints.
func (n commitLogNames) obsolete() []string {
	cut := len(n.checkpoints) - keptCheckpoints
	if cut < 0 {
		return nil
	}
	var keys []string
	for _, k := range n.checkpoints[:cut] {
		keys = append(keys, checkpointKey(k))
	}
	for _, c := range n.commits {
		if c.compare(n.checkpoints[cut]) <= 0 {
			keys = append(keys, c.key())
		}
	}
	return keys
}
