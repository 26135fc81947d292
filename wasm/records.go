package wasm

import (
	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
)

// recordFunctions returns the host functions that ABI minor version 2 added.
func recordFunctions() []hostFunction {
	return []hostFunction{
		{abi.Host, abi.ReplaceValue, types(i32, i32, i32), nil, 500, replace((*abi.Replacements).SetValue)},
		{abi.Host, abi.ReplaceHeaders, types(i32, i32, i32), nil, 500, replace((*abi.Replacements).SetHeaders)},
		{abi.Host, abi.InDataSet, types(i32, i32), types(i32), 500, inDataSet},
	}
}

// batchCall is the state of a tlp_compaction call that the record functions use.
type batchCall struct {
	replacements *abi.Replacements // nil for raw input, whose replacements are ignored
	dataSet      plugins.DataSet
	recheck      bool // the policy has already seen the records
}

// UseDataSet sets the data set of a policy whose manifest has needs.dataset. Without one, a lookup
// fails the call.
func (r *Run) UseDataSet(set plugins.DataSet) { r.dataSet = set }

func (s *session) inBatch(function string) *batchCall {
	if s.batch == nil {
		panic(plugins.Fail(plugins.Trap, "the policy %s outside of a compaction call", function))
	}
	return s.batch
}

func replace(set func(*abi.Replacements, uint32, []byte) error) func(*session, api.Memory, []uint64) {
	return func(s *session, mem api.Memory, stack []uint64) {
		to := s.inBatch("replaced a record").replacements
		content := s.read(mem, uint32(stack[1]), uint32(stack[2]))
		if s.pay(int64(len(content))); to == nil {
			return
		}
		if err := set(to, uint32(stack[0]), content); err != nil {
			panic(err)
		}
	}
}

func inDataSet(s *session, mem api.Memory, stack []uint64) {
	const maxKey = 1 << 20 // no data set has a longer one
	set := s.inBatch("looked up a key").dataSet
	if set == nil {
		panic(plugins.Fail(plugins.Config, "the policy looked up a key, but has no data set; "+
			"set needs.dataset in its manifest, and give it one with --dataset"))
	}
	key := s.read(mem, uint32(stack[0]), uint32(stack[1]))
	s.pay(int64(len(key)))
	if stack[0] = 0; len(key) <= maxKey && set.Contains(key) {
		stack[0] = 1
	}
}
