// This policy evicts uploaded segments from local disk after drop_local_ms, and expires them after
// expire_ms. A segment's age is that of its newest record.
package main

import (
	"errors"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

// Indexes into "reasons" in policy.json.
const (
	nothing uint16 = iota
	notNeeded
	tooOld
)

const day = 86_400_000

type tieredAge struct {
	DropLocal int64 `json:"drop_local_ms"`
	Expire    int64 `json:"expire_ms"` // -1: never
}

func init() { tlp.Retention(&tieredAge{DropLocal: day, Expire: 30 * day}) }

func main() {} // required by Go, never called

func (t *tieredAge) Valid() error {
	if t.DropLocal < 0 || t.Expire >= 0 && t.Expire < t.DropLocal {
		return errors.New("drop_local_ms must not be negative or exceed expire_ms; set expire_ms to -1 to never expire")
	}
	return nil
}

func (t *tieredAge) Retain(p *tlp.Pass, out []tlp.Decision) error {
	oldest := true // only a prefix of the log can expire
	for i, s := range p.Segments() {
		age := p.Now - s.MaxTimestamp
		if s.MaxTimestamp < 0 || age < 0 {
			age = -1 // unknown or future timestamp: keep
		}
		oldest = oldest && !s.Has(tlp.Active) && t.Expire >= 0 && age >= t.Expire
		switch {
		case oldest:
			out[i] = tlp.Decision{Action: tlp.Expire, Reason: tooOld}
		case s.Has(tlp.OnDisk|tlp.InBucket) && age >= t.DropLocal:
			out[i] = tlp.Decision{Action: tlp.DropLocal, Reason: notNeeded}
		}
	}
	return nil
}
