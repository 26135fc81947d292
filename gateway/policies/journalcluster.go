package policies

// In a cluster, each node copies its journal files to policies/journal/NODE/ in the bucket. A file
// only grows, so each copy replaces a prefix of itself.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	journalPrefix   = prefix + "journal/"
	publishInterval = 10 * time.Second
)

func (c *Catalog) ownJournalPrefix() string {
	return fmt.Sprintf("%s%d/", journalPrefix, c.o.Cluster.Node)
}

func (c *Catalog) publishLoop() {
	for failing := false; ; {
		select {
		case <-c.life.Done():
			return
		case <-time.After(publishInterval):
		}
		err := c.publishJournal(c.life)
		if err != nil && !failing && c.life.Err() == nil {
			c.o.Log.Warn("policy journal upload failed; retrying", "err", err)
		}
		failing = err != nil
	}
}

// publishJournal uploads the files that have grown, and deletes this node's oldest objects.
func (c *Catalog) publishJournal(ctx context.Context) error {
	ctx, cancel := stall.After(ctx, clusterTimeout)
	defer cancel()
	names, err := c.journal.names()
	if err != nil || len(names) == 0 {
		return err
	}
	b, err := c.modules.get(c.o.Modules)
	if err != nil {
		return err
	}
	maps.DeleteFunc(c.published, func(name string, _ int64) bool { return !slices.Contains(names, name) })
	known := len(c.published)
	for _, name := range names {
		file := c.journal.dir + "/" + name
		if info, err := c.o.FS.Stat(file); err == nil && info.Size() == c.published[name] {
			continue
		}
		raw, err := fsys.ReadFile(c.o.FS, file)
		if err != nil {
			return err
		}
		if _, err := b.Put(ctx, c.ownJournalPrefix()+name, remote.BytesBody(raw), remote.PutOptions{}); err != nil {
			return err
		}
		c.published[name] = int64(len(raw))
		remote.ReportProgress(ctx)
	}
	if len(c.published) == known {
		return nil
	}
	keys, err := journalKeys(ctx, b, c.ownJournalPrefix())
	if err != nil || len(keys) <= journalFiles {
		return err
	}
	permit, err := c.deletionChecks().Allow(ctx, b, deleter.PolicyJournal)
	if err != nil {
		return nil // a stopping node cannot read its claim, and the upload of the next file tries again
	}
	return permit.Remove(ctx, keys[:len(keys)-journalFiles]...)
}

// journalKeys lists journal objects by node, oldest first. It skips the files of other programs.
func journalKeys(ctx context.Context, b remote.Bucket, prefix string) (keys []string, _ error) {
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return nil, tiers.E(tiers.RemoteUnavailable, "list journal", prefix, "%w", err)
		}
		if deleter.PolicyJournal.Covers(o.Key) {
			keys = append(keys, o.Key)
		}
	}
	return keys, nil
}

// addPublished merges the newest entries in the bucket with those read from the local files.
func (c *Catalog) addPublished(entries []Entry, localFiles []string, topic string, limit int) ([]Entry, error) {
	ctx, cancel := stall.After(c.life, clusterTimeout)
	defer cancel()
	b, err := c.modules.get(c.o.Modules)
	if err != nil {
		return nil, err
	}
	keys, err := journalKeys(ctx, b, journalPrefix)
	if err != nil {
		return nil, err
	}
	perNode := map[string]int{}
	for _, key := range slices.Backward(keys) {
		node, name := path.Split(key)
		if perNode[node] >= limit || node == c.ownJournalPrefix() && slices.Contains(localFiles, name) {
			continue
		}
		remote.ReportProgress(ctx) // the driver reports none for small files
		var found []Entry
		_, corrupt, err := remote.ReadSound(ctx, b, key, longestEntry, func(raw []byte) error {
			found = readJournal(bytes.NewReader(raw), topic, limit)
			return nil
		})
		if err != nil {
			return nil, tiers.E(tiers.RemoteUnavailable, "read journal", key, "%w", err)
		}
		if corrupt != nil && !errors.Is(corrupt, remote.ErrNotFound) {
			c.o.Log.Warn("skipping unreadable policy journal object", "key", key, "err", corrupt)
		}
		slices.Reverse(found)
		entries, perNode[node] = append(entries, found...), perNode[node]+len(found)
	}
	slices.SortStableFunc(entries, func(a, b Entry) int { return b.At.Compare(a.At) })
	return entries[:min(len(entries), max(limit, 0))], nil
}
