package erase

// The check of a node's files of a partition (ERASE-C2).

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// dropFiles fails while the partition's directory on this node may hold an erased record.
func (s *Service) dropFiles(ctx context.Context, t target) (out onDisk, err error) {
	current := ""
	if t.Replica {
		o, err := s.o.Broker.OwnerByID(t.Partition.Topic, t.Partition.Index)
		if err != nil {
			return out, err
		}
		if out.Upload, err = o.DropErasedSegments(ctx, t.LogStart, t.End); err != nil {
			return out, err
		}
		current = fmt.Sprintf("h%d", o.Identity().Gen)
		out.LeaderEpoch = new(o.Identity().Epoch)
	}
	names, err := s.listFiles(t.Partition)
	if err != nil {
		return out, fmt.Errorf("list the files of partition %d: %w", t.Partition.Index, err)
	}
	for _, name := range names {
		dir, file := path.Split(name)
		switch {
		case tiers.IsSaved(name):
			out.Saved = append(out.Saved, name)
		case strings.Contains(file, ".log") && (path.Base(dir) != current || strings.HasSuffix(file, ".deleted")):
			return out, waiting("%s is being deleted", name)
		}
	}
	for _, l := range s.o.Broker.AsideLogs() { // an unknown topic may have had this one's name
		_, known := s.o.Broker.Catalog().TopicByID(l.Partition.Topic)
		if t.Partition.Index == 0 && (!known || l.Partition.Topic == t.Partition.Topic) {
			out.Saved = append(out.Saved, l.Dir)
		}
	}
	return out, nil
}

// listFiles returns the files of all histories of a partition. The removal of any others is durable.
func (s *Service) listFiles(id tiers.PartitionID) (names []string, _ error) {
	dir := broker.PartitionDir(s.o.DataDir, id)
	histories, err := s.o.FS.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) && s.lacksDirectory(path.Base(dir)) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, h := range histories {
		if !h.IsDir() {
			continue
		}
		history := dir + "/" + h.Name()
		files, err := s.o.FS.ReadDir(history)
		if err := errors.Join(err, s.o.FS.SyncDir(history)); err != nil {
			return nil, err
		}
		for _, f := range files {
			names = append(names, history+"/"+f.Name())
		}
	}
	return names, nil
}

// lacksDirectory reports whether a listing of the data directory proves that it has no such entry. That directory can
// be absent itself, or be the empty mount point of its volume.
func (s *Service) lacksDirectory(name string) bool {
	list, err := s.o.FS.ReadDir(s.o.DataDir)
	return err == nil && len(list) > 0 && s.o.Disk.Failed() == nil &&
		!slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() == name })
}
