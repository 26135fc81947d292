package local

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"path"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// State files hold checksummed JSON next to the segments; see docs/internals/format/checkpoints.md.
const (
	integrityFile    = "integrity-checkpoint"
	damageFile       = "damage-checkpoint"
	excisionFile     = "erasure-checkpoint"
	continuationFile = "continuation-checkpoint"

	statePrefix = "SLST\x01\x00" // the magic and version 1.0
	stateHeader = len(statePrefix) + 4
)

var errStateFile = errors.New("the checkpoint file is corrupt or has an unknown version")

func frameState(body []byte) []byte {
	b := append(binary.BigEndian.AppendUint32([]byte(statePrefix), uint32(len(body))), body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func decodeState(b []byte, v any) error {
	if len(b) < stateHeader+crc32.Size {
		return errStateFile
	}
	body := b[stateHeader : len(b)-crc32.Size]
	if !bytes.Equal(b, frameState(body)) || json.Unmarshal(body, v) != nil {
		return errStateFile
	}
	return nil
}

func (f logDir) readState(name string, v any) error {
	b, err := fsys.ReadFile(f.fs, path.Join(f.dir, name))
	if err != nil {
		return err
	}
	return decodeState(b, v)
}

func (f logDir) writeState(name string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return fsys.WriteFileAtomic(f.fs, path.Join(f.dir, name), frameState(body), filePerm)
}

// SetDamageCheckpoint stores the owner's damage reports, which must be encodable as JSON.
func (l *Log) SetDamageCheckpoint(reports any) error { return l.writeState(damageFile, reports) }

// DamageCheckpoint decodes the value last given to SetDamageCheckpoint, if any, into reports.
func (l *Log) DamageCheckpoint(reports any) error {
	if err := l.readState(damageFile, reports); !isNotExist(err) {
		return err
	}
	return nil
}

// SetContinuationCheckpoint stores how the log relates to a WAL that has lost commits. v must be encodable as JSON.
func (l *Log) SetContinuationCheckpoint(v any) error { return l.writeState(continuationFile, v) }

// ContinuationCheckpoint decodes the value last given to SetContinuationCheckpoint into v. It leaves v unchanged if
// the file is missing or corrupt.
func (l *Log) ContinuationCheckpoint(v any) (corrupt bool, _ error) { return l.readContinuation(v) }

// ReadContinuationCheckpoint is Log.ContinuationCheckpoint for a history in a partition's directory that is not open.
func ReadContinuationCheckpoint(files fsys.FS, dir string, gen tiers.HistoryGen, v any) (corrupt bool, _ error) {
	return logDir{fs: files, dir: genDir(dir, gen)}.readContinuation(v)
}

// WriteContinuationCheckpoint is Log.SetContinuationCheckpoint for such a history.
func WriteContinuationCheckpoint(files fsys.FS, dir string, gen tiers.HistoryGen, v any) error {
	return logDir{fs: files, dir: genDir(dir, gen)}.writeState(continuationFile, v)
}

func (f logDir) readContinuation(v any) (corrupt bool, _ error) {
	err := f.readState(continuationFile, v)
	if corrupt = errors.Is(err, errStateFile); corrupt || isNotExist(err) {
		return corrupt, nil
	}
	return false, err
}
