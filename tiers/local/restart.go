package local

// A restart deletes the segments and producer snapshots before it can create the new ones. It first
// stores its Start, so that the next Open completes a restart that a crash interrupted (C10).

import (
	"errors"
	"path"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// restartFile has the suffix of a temporary file so that earlier releases delete it. Otherwise it would
// outlast a rollback, and the next upgrade would discard the records written in between.
const restartFile = "restart" + fsys.TempSuffix

// storedStart is the content of restartFile.
type storedStart struct {
	LogStart  tiers.Offset `json:"log_start"`
	At        tiers.Offset `json:"at"`
	Epochs    string       `json:"epochs"`
	Producers []byte       `json:"producers"`
}

func (l *Log) recordRestart(st Start) error {
	stored := storedStart{st.LogStart, st.At, string(encodeEpochs(st.Lineage)), st.Producers}
	return l.o.Disk.ForDeletion(func() error { return l.writeState(restartFile, stored) })
}

// endRestart must succeed before the first append.
func (l *Log) endRestart() error {
	if err := l.removeFile(path.Join(l.dir, restartFile)); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.dir)
}

// resumeRestart completes an interrupted restart, and reports whether there was one.
func (p *opening) resumeRestart(bases []tiers.Offset) (bool, error) {
	if !p.names[restartFile] {
		return false, nil
	}
	var stored storedStart
	err := p.readState(restartFile, &stored)
	if err != nil && !errors.Is(err, errStateFile) {
		return false, err
	}
	lineage, invalid := decodeEpochs([]byte(stored.Epochs))
	st := Start{LogStart: stored.LogStart, At: stored.At, Lineage: lineage, Producers: stored.Producers}
	if err := errors.Join(err, invalid, st.valid()); err != nil {
		p.o.Log.Warn("ignoring the corrupt record of an interrupted log reset", "dir", p.dir, "err", err)
		return false, p.endRestart()
	}
	if err := p.checkDurable(st.At); err != nil {
		return false, err
	}
	if err := p.o.FS.SyncDir(p.dir); err != nil { // a killed process may not have synced the file's name
		return false, err
	}
	for _, base := range slices.Backward(bases) {
		if err := p.discard(p.segment(base)); err != nil {
			return false, err
		}
	}
	if err := p.startEmpty(st); err != nil {
		return false, err
	}
	return true, p.endRestart()
}
