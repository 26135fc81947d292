package spool

import (
	"path"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// found is a file of an earlier process.
type found struct {
	id   remote.PieceID
	name string
	size int64
	at   time.Time
}

// adopt loads the files left by an earlier process, oldest first. It deletes temporary files and
// those that exceed the limit.
func (s *Spool) adopt() error {
	if err := s.fs.MkdirAll(s.o.Dir, 0o700); err != nil {
		return err
	}
	shards, err := s.fs.ReadDir(s.o.Dir)
	if err != nil {
		return err
	}
	var all []found
	unknown := 0
	for _, d := range shards {
		if !d.IsDir() || !isShard(d.Name()) {
			unknown++
			continue
		}
		more, odd, err := s.scan(d.Name())
		if err != nil {
			return err
		}
		all, unknown = append(all, more...), unknown+odd
	}
	if unknown > 0 {
		s.o.Log.Warn("ignoring unrecognized files in the disk cache directory", "dir", s.o.Dir, "files", unknown)
	}
	slices.SortFunc(all, func(a, b found) int { return a.at.Compare(b.at) })
	for _, f := range all {
		s.add(f.id, f.size)
		s.used += f.size
	}
	_, err = s.evict(0)
	return err
}

// scan lists one shard directory and deletes its temporary files.
func (s *Spool) scan(shard string) (all []found, unknown int, err error) {
	dir := path.Join(s.o.Dir, shard)
	entries, err := s.fs.ReadDir(dir)
	if err != nil {
		return nil, 0, err
	}
	for _, e := range entries {
		id, temp, ok := parseName(shard, e.Name())
		if !ok {
			unknown++
			continue
		}
		if temp {
			if err := s.remove(path.Join(dir, e.Name())); err != nil {
				return nil, 0, err
			}
			continue
		}
		st, err := e.Info()
		if err != nil {
			return nil, 0, err
		}
		all = append(all, found{id, e.Name(), blocks(st.Size()), st.ModTime()})
	}
	return all, unknown, nil
}
