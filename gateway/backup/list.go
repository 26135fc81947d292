package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	listPrefix   = "backup/list/"
	stagedPrefix = "backup/staged/"
	listMagic    = "STRB\x01"

	// maxLine limits an entry, most of which can be leader epochs.
	maxLine = 64 << 20
)

// entry is one object of a backup. It never changes once it is in a list.
type entry struct {
	Key     string `json:"key"`
	Size    int64  `json:"size"`
	CRC     uint32 `json:"crc32c"`
	Version string `json:"version,omitempty"` // the source's ETag, unless the key determines the content
	Staged  string `json:"staged,omitempty"`  // the key in the target, if that is not Key
	Corrupt bool   `json:"corrupt,omitempty"` // in the source; the read-only pass finds that of segments
	// Spare means that the object is kept, but is not part of the backup's state.
	Spare bool `json:"spare,omitempty"`
	// Facts is a segment's metadata object in short, which later rounds need not read again.
	Facts []byte `json:"facts,omitempty"`
}

func (e *entry) stored() string { return cmp.Or(e.Staged, e.Key) }

// sameContent is false if other is nil.
func (e *entry) sameContent(other *entry) bool {
	return other != nil && e.Size == other.Size && e.CRC == other.CRC
}

// list is sorted by key, without duplicates.
type list []*entry

func (l list) search(key string) (int, bool) {
	return slices.BinarySearchFunc(l, key, func(e *entry, key string) int { return strings.Compare(e.Key, key) })
}

func (l list) find(key string) *entry {
	if i, ok := l.search(key); ok {
		return l[i]
	}
	return nil
}

// under returns the entries whose keys have a prefix.
func (l list) under(prefix string) list {
	from, _ := l.search(prefix)
	end, _ := l.search(prefix + "\xff")
	return l[from:end]
}

// merge returns the union of lists, which need not be sorted. The first entry of a key wins.
func merge(lists ...list) list {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b *entry) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(all, func(a, b *entry) bool { return a.Key == b.Key })
}

func (l list) without(drop func(*entry) bool) list { return slices.DeleteFunc(slices.Clone(l), drop) }

// listHeader is the first line of a stored list.
type listHeader struct {
	Objects  int      `json:"objects"`
	Erasures []string `json:"erasures,omitempty"` // the requests whose records the backup no longer has
}

func encodeList(l list, erasures []string) ([]byte, error) {
	out := bytes.NewBufferString(listMagic)
	w, err := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return nil, err
	}
	lines := json.NewEncoder(w)
	err = lines.Encode(listHeader{len(l), erasures})
	for _, e := range l {
		err = cmp.Or(err, lines.Encode(e))
	}
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

func decodeList(raw []byte) (l list, erasures []string, _ error) {
	body, ok := bytes.CutPrefix(raw, []byte(listMagic))
	if !ok {
		return nil, nil, errors.New("the object is not the list of a backup")
	}
	r, err := zstd.NewReader(bytes.NewReader(body), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxLine))
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	lines.Scan()
	var header listHeader
	if err := cmp.Or(lines.Err(), json.Unmarshal(lines.Bytes(), &header)); err != nil {
		return nil, nil, err
	}
	for lines.Scan() {
		e := new(entry)
		if err := json.Unmarshal(lines.Bytes(), e); err != nil {
			return nil, nil, err
		}
		if remote.CheckKey(e.stored()) != nil || len(l) > 0 && e.Key <= l[len(l)-1].Key {
			return nil, nil, fmt.Errorf("the key %q is invalid or out of order", e.Key)
		}
		l = append(l, e)
	}
	if lines.Err() == nil && len(l) != header.Objects {
		return nil, nil, fmt.Errorf("the list has %d objects instead of %d", len(l), header.Objects)
	}
	return l, header.Erasures, lines.Err()
}

// encodeFacts stores what the key does not give.
func encodeFacts(f *rebuild.SegmentFacts) (out []byte) {
	s, flags := f.Segment, int64(0)
	for bit, set := range []bool{s.HasAborted, f.Transactional} {
		if set {
			flags |= 1 << bit
		}
	}
	numbers := []int64{
		flags, int64(s.End), s.MaxTimestamp, s.Size, int64(s.CRC32C), s.Generation, int64(s.Copier),
		s.CreatedAt.UnixMilli(),
	}
	for _, l := range []tiers.Lineage{s.Epochs, f.Lineage} {
		numbers = append(numbers, int64(len(l)))
		for _, e := range l {
			numbers = append(numbers, int64(e.Epoch), int64(e.Start))
		}
	}
	for _, n := range numbers {
		out = binary.AppendVarint(out, n)
	}
	return slices.Concat(out, []byte(f.Topic))
}

// facts returns nil unless e is a valid metadata object.
func (e *entry) facts() *rebuild.SegmentFacts {
	if e == nil || len(e.Facts) == 0 {
		return nil
	}
	name, err := remote.ParseKey(e.Key)
	rest, valid := e.Facts, err == nil
	next := func() int64 {
		n, size := binary.Varint(rest)
		rest, valid = rest[max(size, 0):], valid && size > 0
		return n
	}
	lineage := func() (l tiers.Lineage) {
		for n := next(); n > 0 && valid; n-- {
			l = append(l, tiers.EpochStart{Epoch: tiers.LeaderEpoch(next()), Start: tiers.Offset(next())})
		}
		return l
	}
	s, flags := name.Segment(), next()
	s.State, s.MetaSize, s.HasAborted = tiers.CopyFinished, e.Size, flags&1 != 0
	s.End, s.MaxTimestamp, s.Size, s.CRC32C = tiers.Offset(next()), next(), next(), uint32(next())
	s.Generation, s.Copier, s.CreatedAt, s.Epochs = next(), tiers.NodeID(next()), time.UnixMilli(next()).UTC(), lineage()
	f := &rebuild.SegmentFacts{Segment: s, Lineage: lineage(), Transactional: flags&2 != 0}
	f.Topic = string(rest)
	if !valid {
		return nil
	}
	return f
}
