package transactions

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The file of commits that are being delivered; docs/internals/format/control-plane.md has the layout.
const (
	decisionsFile  = "commit-decisions"
	decisionsMagic = "STRT\x01" // ends with the format version
	frameHeader    = 8
	// decisionsLimit is the growth after which the file is rewritten without the delivered commits.
	decisionsLimit = 1 << 20
)

// decision is a commit. Without partitions, it records that the commit has been delivered.
type decision struct {
	ID         []byte                 `json:"id,omitempty"` // clients may send any bytes
	Writer     txnstate.Producer      `json:"writer"`
	Serial     int32                  `json:"serial"`
	DecidedMs  int64                  `json:"decided_ms,omitempty"`
	Partitions []txnstate.Participant `json:"partitions,omitempty"`
}

func (d decision) key() deliveryKey { return deliveryKey{d.Writer.ID, d.Serial} }

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func appendDecision(b []byte, d decision) []byte {
	body, _ := json.Marshal(d) // none of its fields can fail
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	return append(binary.BigEndian.AppendUint32(b, checksum(body)), body...)
}

// decodeDecisions returns the undelivered commits before the first invalid frame, and whether there
// is no such frame.
func decodeDecisions(b []byte) (pending map[deliveryKey]decision, whole bool) {
	pending = map[deliveryKey]decision{}
	b, whole = bytes.CutPrefix(b, []byte(decisionsMagic))
	for whole && len(b) >= frameHeader {
		size, sum, rest := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), b[frameHeader:]
		var d decision
		if int64(size) > int64(len(rest)) || checksum(rest[:size]) != sum || json.Unmarshal(rest[:size], &d) != nil {
			break
		}
		if pending[d.key()], b = d, rest[size:]; len(d.Partitions) == 0 {
			delete(pending, d.key())
		}
	}
	return pending, whole && len(b) == 0
}

// decisionLog keeps decisions on disk. Concurrent saves share one sync.
type decisionLog struct {
	files fsys.FS
	path  string
	log   hclog.Logger

	mu        sync.Mutex
	pending   map[deliveryKey]decision
	unwritten []byte
	changes   int64 // counts the frames that have been added to unwritten

	turn    chan struct{} // a lock that is held during I/O; guards the fields below
	file    fsys.File     // nil: the next write replaces the file
	grown   int
	written int64 // the value of changes at the last write
	failing bool
}

// openDecisions reads the file. It is needed only if the database is lost, so a fault does not stop
// the node.
func openDecisions(files fsys.FS, path string, log hclog.Logger) *decisionLog {
	b, err := fsys.ReadFile(files, path)
	pending, whole := decodeDecisions(b)
	if !whole && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("ignored the unreadable end of the saved commit decisions, which a crash can leave", "file", path, "err", err)
	}
	return &decisionLog{files: files, path: path, log: log, pending: pending, turn: make(chan struct{}, 1)}
}

// save returns once the decision is synced, or that has failed.
func (l *decisionLog) save(d decision) {
	l.mu.Lock()
	if _, saved := l.pending[d.key()]; !saved {
		l.pending[d.key()], l.unwritten = d, appendDecision(l.unwritten, d)
		l.changes++
	}
	l.mu.Unlock()
	l.flush()
}

// forget removes a decision. The next save or flush writes that.
func (l *decisionLog) forget(k deliveryKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d, saved := l.pending[k]; saved {
		delete(l.pending, k)
		l.unwritten = appendDecision(l.unwritten, decision{Writer: d.Writer, Serial: d.Serial})
		l.changes++
	}
}

func (l *decisionLog) list() []decision {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.pending))
}

// flush syncs the changes that precede the call.
func (l *decisionLog) flush() {
	l.mu.Lock()
	wanted := l.changes
	l.mu.Unlock()
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	if l.written >= wanted {
		return
	}
	err := l.write()
	if err != nil || l.grown > decisionsLimit {
		err = errors.Join(err, l.closeFile())
	}
	if err != nil && !l.failing {
		l.log.Warn("saving a commit decision failed, so a loss of the control database could leave the commit partial",
			"file", l.path, "err", err)
	}
	l.failing = err != nil
}

func (l *decisionLog) write() (err error) {
	l.mu.Lock()
	b, changes := l.unwritten, l.changes
	if l.unwritten = nil; l.file == nil {
		b = []byte(decisionsMagic)
		for _, d := range l.pending {
			b = appendDecision(b, d)
		}
	}
	l.mu.Unlock()
	if l.file == nil {
		err = l.replace(b)
	} else if _, err = l.file.Write(b); err == nil {
		l.grown, err = l.grown+len(b), l.file.SyncData()
	}
	if err == nil {
		l.written = changes
	}
	return err
}

func (l *decisionLog) replace(content []byte) error {
	if err := fsys.WriteFileAtomic(l.files, l.path, content, 0o600); err != nil {
		return err
	}
	file, err := l.files.OpenFile(l.path, fsys.WriteOnly|fsys.Append, 0o600)
	if err == nil {
		l.file = file
	}
	return err
}

func (l *decisionLog) closeFile() (err error) {
	if l.file != nil {
		err = l.file.Close()
	}
	l.file, l.grown = nil, 0
	return err
}

// close must not be concurrent with save or flush.
func (l *decisionLog) close() error {
	l.flush()
	return l.closeFile()
}
