package rebuild

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/human"
)

// Progress tracks a running rebuild. The zero value is ready, and is safe for concurrent use.
type Progress struct {
	step           atomic.Pointer[string]
	found, checked atomic.Int64 // segments
}

func (p *Progress) enter(step string) { p.step.Store(&step) }

// String describes the current step. The number of segments grows while topics are listed.
func (p *Progress) String() string {
	step, checked := *cmp.Or(p.step.Load(), new("checking the bucket")), p.checked.Load()
	if found := p.found.Load(); found > 0 {
		return fmt.Sprintf("%s: %d of %s checked", step, checked, human.Count(found, "segment"))
	}
	return step
}
