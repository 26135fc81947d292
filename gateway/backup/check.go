package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/remote"
)

// readings limits how often Read reads a bucket that keeps changing.
const readings = 8

// State is the content of a live bucket or a backup at one time.
type State struct {
	*rebuild.Reading
	Source *Source
	// Faults are all those of the Reading, so its logs have no gap that is not named here.
	Faults []string

	confirmed []string // the Faults that the previous reading had too
}

// Read reads the named topics of a bucket, or all of them. A node or a copy may be writing to it.
func Read(ctx context.Context, b remote.Bucket, topics []string, progress *rebuild.Progress) (*State, error) {
	s := new(State)
	for range readings {
		var err error
		if s.Source, err = Open(ctx, b); err != nil {
			return nil, err
		}
		o := rebuild.ReadOptions{Backup: s.Source.Backup, Topics: topics, Progress: progress}
		if o.Backup != nil {
			o.Facts = view{objects: s.Source.inventory.present}.facts
		} else {
			o.Live, o.Earlier = b, s.Reading
		}
		if s.Reading, err = rebuild.Read(ctx, s.Source, o); err != nil {
			return nil, err
		}
		faults := append(s.Report.Faults(), s.Source.inventory.present.faults()...)
		s.Faults, s.confirmed = faults, common(faults, s.Faults)
		if len(s.confirmed) == len(faults) {
			break
		}
	}
	return s, nil
}

// Checked is the result of Check. Arrays in its JSON form are never null.
type Checked struct {
	Bucket  string `json:"bucket"`
	Cluster string `json:"cluster"`
	Kind    string `json:"kind"` // "live", "backup" or "retired"
	// Source is the original of a backup, and MovedTo the successor of a retired bucket.
	Source  string `json:"source,omitempty"`
	MovedTo string `json:"moved_to,omitempty"`
	// At is when a backup's round read its source. For other buckets, it is the last write of metadata.
	At         time.Time `json:"at"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Segments   int       `json:"segments"`
	Bytes      int64     `json:"bytes"`
	BytesRead  int64     `json:"bytes_read"` // by a deep check
	// Erasures are the requests whose records a backup no longer has.
	Erasures []string `json:"erasures"`
	Faults   []string `json:"faults"`
	Whole    bool     `json:"whole"`
	// LostTrash has the keys that the trash needs and lacks. Only a deep check finds them, and Whole ignores them.
	LostTrash []string `json:"lost_trash"`
	// Archived has the keys that must be restored before they can be read. Whole ignores them.
	Archived []string `json:"archived,omitempty"`
}

// Checker checks one bucket. Only String may be called concurrently.
type Checker struct {
	Deep bool // also read every object

	reading rebuild.Progress
	read    atomic.Int64
}

// String describes the progress.
func (c *Checker) String() string {
	if n := c.read.Load(); n > 0 {
		return "reading records: " + human.FormatSize(n)
	}
	return c.reading.String()
}

// Check reports whether a bucket is whole. It writes nothing.
func (c *Checker) Check(ctx context.Context, b remote.Bucket) (Checked, error) {
	watch := &archiveWatch{Bucket: b, keys: map[string]bool{}}
	s, err := Read(ctx, watch, nil, &c.reading)
	if err != nil {
		return Checked{}, err
	}
	if len(s.confirmed) == 0 { // every part was whole in one of two consecutive readings
		s.Faults = []string{}
	}
	out := Checked{
		Bucket: b.String(), Cluster: s.Report.Cluster, Kind: "live", MovedTo: s.Source.head.mark.MovedTo,
		Partitions: len(s.Report.Partitions), Faults: s.Faults, Erasures: append([]string{}, s.Source.erasures...),
		LostTrash: []string{}, Archived: slices.Sorted(maps.Keys(watch.keys)),
	}
	for _, p := range s.Report.Partitions {
		out.Segments, out.Bytes = out.Segments+p.Segments, out.Bytes+p.Bytes
		if p.Index == 0 {
			out.Topics++
		}
	}
	if out.MovedTo != "" {
		out.Kind = "retired"
	}
	if of := s.Source.Backup; of != nil {
		out.Kind, out.Source, out.At = "backup", of.Of, of.At
		out.Archived = of.Archived
	} else if out.At, err = lastWrite(ctx, b); err != nil {
		return out, err
	}
	if s.Source.head.etag == "" {
		for _, err := range b.List(ctx, remote.ListOptions{Prefix: listPrefix}) {
			if err != nil {
				return out, err
			}
			out.Faults = append(out.Faults, "the backup has lost "+control.ClaimKey+", which names its last complete "+
				"round, and takes no more rounds: copy to a new prefix")
			break
		}
	}
	if c.Deep {
		if out.LostTrash, err = lostTrash(ctx, b, s); err != nil {
			return out, err
		}
		corrupt, err := c.readObjects(ctx, s)
		if err != nil {
			return out, err
		}
		out.Faults = append(out.Faults, corrupt...)
	}
	out.BytesRead, out.Whole = c.read.Load(), len(out.Faults) == 0
	return out, nil
}

func lastWrite(ctx context.Context, b remote.Bucket) (at time.Time, _ error) {
	for _, prefix := range []string{commitLogPrefix, journalPrefix} {
		for o, err := range b.List(ctx, remote.ListOptions{Prefix: prefix}) {
			if err != nil {
				return at, err
			}
			if copied(o.Key) && o.Modified.After(at) {
				at = o.Modified.UTC()
			}
		}
	}
	return at, nil
}

// readObjects reads all objects, and describes the corrupt ones. It skips those that are deleted meanwhile.
func (c *Checker) readObjects(ctx context.Context, s *State) (faults []string, _ error) {
	all, err := listSource(ctx, s.Source, slices.Concat(stages()[0], stages()[1]), nil)
	if err != nil {
		return nil, err
	}
	topics, err := s.Topics()
	if err != nil {
		return nil, err
	}
	segments := map[string]*rebuild.SegmentFacts{}
	for _, t := range topics {
		for _, l := range t.Logs {
			for row := range l.Index.All() {
				segments[remote.SegmentKey(row)] = &rebuild.SegmentFacts{Segment: row}
			}
		}
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel / 2)
	for _, e := range all.fresh {
		g.Go(func() error {
			content := spool(discard{})
			if decoded(e.Key) {
				content = new(buffer)
			}
			valid, err := downloadSound(ctx, s.Source, e, content, segments[e.Key])
			c.read.Add(e.Size)
			switch {
			case valid || errors.Is(err, remote.ErrNotFound):
			case err == nil && strings.HasPrefix(e.Key, trash.Prefix): // lostTrash has judged the manifests
			case err != nil && !damaged(err):
				return err
			default:
				mu.Lock()
				defer mu.Unlock()
				faults = append(faults, e.Key+" is corrupt")
			}
			return nil
		})
	}
	err = g.Wait()
	slices.Sort(faults)
	return faults, err
}
