package doctor

import "fmt"

// holder describes the process that holds a lock.
type holder struct {
	held  bool
	pid   int
	known bool // whether the lock's state could be determined
}

// String describes the lock's state.
func (h holder) String() string {
	switch {
	case h.held:
		return fmt.Sprintf("locked by process %d", h.pid)
	case h.known:
		return "not locked by any visible process"
	}
	return "lock state unknown"
}
