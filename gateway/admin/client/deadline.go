package client

import "time"

// PolicyDeadline describes how far a compaction policy has been applied. That of a topic is the one of the
// partition that is due first.
type PolicyDeadline struct {
	WithinMillis int64     `json:"within_ms"`              // the longest time until a verdict takes effect
	AppliedUntil time.Time `json:"applied_until,omitzero"` // every change that was due by then has been made
	NextPass     time.Time `json:"next_pass,omitzero"`
	Due          time.Time `json:"due,omitzero"` // when that pass must have ended
	Overdue      bool      `json:"overdue"`      // also set if a partition is offline
	Delay        string    `json:"delay,omitempty"`
}
