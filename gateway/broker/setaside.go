package broker

// A log that does not fit a rebuilt or older control database may be the only copy of its records. It is set aside
// instead of deleted, and the node's health lists it until an operator has removed it.

import (
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
)

// AsideSuffix follows the name of a file or directory that was set aside, and precedes a timestamp.
const AsideSuffix = ".before-"

// SetAside appends end to the names of the partition directories whose partition none of the topics has.
// It returns their former names. A topic that is given without its partitions keeps all of its directories.
func SetAside(files fsys.FS, dataDir string, topics []control.Topic, end string) ([]string, error) {
	return setAside(files, dataDir, topics, end, func(control.Partition) bool { return true })
}

// SetAsideUnassigned is SetAside that also renames the directories of partitions without a replica on a node.
func SetAsideUnassigned(
	files fsys.FS, dataDir string, topics []control.Topic, end string, node tiers.NodeID,
) ([]string, error) {
	return setAside(files, dataDir, topics, end, func(p control.Partition) bool {
		return p.Leader == node || slices.Contains(p.Replicas, node)
	})
}

func setAside(
	files fsys.FS, dataDir string, topics []control.Topic, end string, fits func(control.Partition) bool,
) (out []string, _ error) {
	const op = "rename directories of unknown topics"
	entries, err := files.ReadDir(dataDir)
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, op, dataDir, "%w", err)
	}
	for _, f := range entries {
		id, ok := ParsePartitionDir(f.Name())
		has := func(t control.Topic) bool {
			n := len(t.Partitions)
			return t.ID == id.Topic && (n == 0 || int(id.Index) < n && fits(t.Partitions[id.Index]))
		}
		if !ok || slices.ContainsFunc(topics, has) {
			continue
		}
		if err := files.Rename(dataDir+"/"+f.Name(), dataDir+"/"+f.Name()+end); err != nil {
			return out, tiers.E(tiers.StorageFailed, op, f.Name(), "%w", err)
		}
		out = append(out, f.Name())
	}
	return out, nil
}

// AsideLog is the directory of a log that was set aside.
type AsideLog struct {
	Partition tiers.PartitionID
	Topic     string // its name, if Health has found it in the catalog
	Dir       string
	History   tiers.HistoryGen // 0 if it is unknown
	From      tiers.Offset     // where its first segment begins, or NoOffset
	// HasSaved means that it has files which an import does not read, and OnlySaved that it has no others.
	HasSaved, OnlySaved bool
}

func (h *host) describeAside(id tiers.PartitionID, dir string) AsideLog {
	history, _, _ := local.Newest(h.o.FS, dir) // an unreadable log is listed all the same
	from, unlisted := local.FirstBase(h.o.FS, dir, history)
	saved, _ := local.SavedFiles(h.o.FS, dir, history) // an import names them too
	l := AsideLog{Partition: id, Dir: dir, History: history, From: from, HasSaved: len(saved) > 0}
	l.OnlySaved = l.HasSaved && from == tiers.NoOffset && unlisted == nil
	return l
}

// revertedPurges returns the partitions whose purge only a log that was set aside shows.
func (b *Broker) revertedPurges(logs []AsideLog) (names []string) {
	for _, l := range logs {
		t, ok := b.Catalog().TopicByID(l.Partition.Topic)
		if i := int(l.Partition.Index); ok && i < len(t.Partitions) && l.History > t.Partitions[i].Gen {
			names = append(names, t.Name+"/"+strconv.Itoa(i))
		}
	}
	return names
}

// findAside records the logs among the entries of the data directory that were set aside.
func (h *host) findAside(entries []fs.DirEntry) {
	var logs []AsideLog
	for _, e := range entries {
		name, _, renamed := strings.Cut(e.Name(), AsideSuffix)
		if id, ok := ParsePartitionDir(name); ok && renamed {
			logs = append(logs, h.describeAside(id, h.o.DataDir+"/"+e.Name()))
		}
	}
	h.aside.Store(&logs)
}

// setAsideWith passes an unused name for a partition's log to create, and then lists that directory.
func (h *host) setAsideWith(id tiers.PartitionID, create func(dir string) error) error {
	first := PartitionDir(h.o.DataDir, id) + AsideSuffix + h.o.Now().UTC().Format("20060102T150405")
	dir := first
	for n := 2; ; n++ {
		_, err := h.o.FS.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil { // create may remove the directory, which must not be an earlier one
			return err
		}
		dir = first + "." + strconv.Itoa(n)
	}
	if err := create(dir); err != nil {
		return err
	}
	added := h.describeAside(id, dir)
	h.editAside(func(logs []AsideLog) []AsideLog { return append(logs, added) })
	return h.o.FS.SyncDir(h.o.DataDir)
}

// forgetRemovedAside drops the logs that an operator has removed.
func (h *host) forgetRemovedAside() {
	h.editAside(func(logs []AsideLog) []AsideLog {
		return slices.DeleteFunc(logs, func(l AsideLog) bool {
			_, err := h.o.FS.Stat(l.Dir)
			return errors.Is(err, fs.ErrNotExist)
		})
	})
}

// editAside takes no lock, because edit can wait for the disk.
func (h *host) editAside(edit func([]AsideLog) []AsideLog) {
	for {
		old := h.aside.Load()
		logs := edit(slices.Clone(*old))
		if h.aside.CompareAndSwap(old, &logs) {
			return
		}
	}
}

// AsideLogs returns the logs that were set aside and are still in the data directory.
func (b *Broker) AsideLogs() []AsideLog { return *b.host.aside.Load() }
