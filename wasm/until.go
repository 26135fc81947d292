package wasm

import (
	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins/abi"
)

// timeFunctions returns the host functions that ABI minor version 4 added.
func timeFunctions() []hostFunction {
	return []hostFunction{{abi.Host, abi.ValidUntil, types(i32, i32), nil, 100, validUntil}}
}

func validUntil(s *session, _ api.Memory, stack []uint64) {
	until := s.inBatch("declared how long its verdicts are valid").until
	at := max(int64(uint64(uint32(stack[0]))|stack[1]<<32), 1)
	if until != nil && (*until == 0 || at < *until) {
		*until = at
	}
}

// ValidUntil returns the earliest time, in Unix milliseconds, at which a verdict of the last Compact can change.
// It is 0 unless the policy has declared a time in each of the calls for that batch.
func (r *Run) ValidUntil() int64 { return r.until }
