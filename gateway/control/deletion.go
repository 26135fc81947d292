package control

import (
	"fmt"
	"maps"
)

// DeletedMark is the setting of a deleted topic whose row remains until its records are in the trash. It needs
// format level 4, and users cannot set it.
const DeletedMark = "strandline.deleted"

// Deletion is the value of DeletedMark.
type Deletion struct {
	At     int64  // Unix milliseconds
	KeepMs int64  // how long it can be undone
	Name   string // that clients knew
	// Rebuilt means that the disks were lost since, with any classic records that were not uploaded.
	Rebuilt bool
}

func (d Deletion) String() string {
	return fmt.Sprintf("%d %d %s %t", d.At, d.KeepMs, d.Name, d.Rebuilt)
}

// Deleted reports whether t has DeletedMark.
func (t Topic) Deleted() bool { return t.Configs[DeletedMark] != "" }

// Deletion returns the value of DeletedMark. For any other topic it has only the name.
func (t Topic) Deletion() Deletion {
	d := Deletion{Name: t.Name}
	if t.Deleted() {
		_, _ = fmt.Sscan(t.Configs[DeletedMark], &d.At, &d.KeepMs, &d.Name, &d.Rebuilt) // only String writes it
	}
	return d
}

// SetConfigs replaces the settings of t, and reports whether that has added DeletedMark. The topic then frees
// its name, and takes one that is illegal for clients.
func (t *Topic) SetConfigs(configs map[string]string) (deleted bool) {
	before := t.Deleted()
	t.Configs = map[string]string{}
	maps.Copy(t.Configs, configs)
	if before || !t.Deleted() {
		return false
	}
	suffix := "~" + t.ID.Hex()
	t.Name = t.Name[:min(len(t.Name), MaxTopicName-len(suffix))] + suffix
	return true
}
