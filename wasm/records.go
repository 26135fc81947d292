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

// fieldFunctions returns the host functions that ABI minor version 3 added.
func fieldFunctions() []hostFunction {
	return []hostFunction{
		{abi.Host, abi.EditField, types(i32, i32, i32, i32, i32), nil, 500, editField},
		{abi.Host, abi.Lookup, types(i32, i32, i32, i32), types(i32), 500, lookUp},
	}
}

// batchCall is the state of a tlp_compaction call that the record functions use.
type batchCall struct {
	replacements *abi.Replacements // nil for raw input, whose replacements are ignored
	recheck      bool              // the policy has already seen the records
	until        *int64            // the earliest argument of valid_until, or 0; nil for raw input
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

// readKey returns the key of a lookup, and whether any data set can have a key of its length.
func (s *session) readKey(mem api.Memory, stack []uint64) (key []byte, possible bool) {
	const maxKey = 1 << 20
	switch {
	case !s.mayLookUp:
		panic(plugins.Fail(plugins.Trap, "the policy looked up a key outside of a compaction call, "+
			`or of a retention call with "abi_minor": %d`, plugins.FieldsMinor))
	case s.dataSet == nil:
		panic(plugins.Fail(plugins.Config, "the policy looked up a key, but has no data set; "+
			`give it one with --dataset, or with "dataset" in a test case`))
	}
	key = s.read(mem, uint32(stack[0]), uint32(stack[1]))
	s.pay(int64(len(key)))
	return key, len(key) <= maxKey
}

func inDataSet(s *session, mem api.Memory, stack []uint64) {
	key, possible := s.readKey(mem, stack)
	stack[0] = 0
	if possible && s.dataSet.Contains(key) {
		stack[0] = 1
	}
}

// lookUp copies as much of a key's value as fits, and returns its length, or -1 for a missing key.
func lookUp(s *session, mem api.Memory, stack []uint64) {
	key, possible := s.readKey(mem, stack)
	set, ok := s.dataSet.(plugins.ValuedDataSet)
	if !ok {
		panic(plugins.Fail(plugins.Config, "the policy looked up a value, but its data set has only keys; "+
			"give it a data set with values, and do not set needs.dataset_values to false"))
	}
	out := s.read(mem, uint32(stack[2]), uint32(stack[3]))
	stack[0] = api.EncodeI32(-1)
	if !possible {
		return
	}
	if value, found := set.Lookup(key); found {
		copy(out, value)
		stack[0] = uint64(len(value))
	}
}
