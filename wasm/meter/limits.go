package meter

// Limits bound the structure of a module, and thereby the time and memory to compile it. The
// defaults are several times the values of the largest real policies, such as a serde parser for a
// struct of 60 fields, which needs 319 locals times 439 blocks.
type Limits struct {
	Bytes         int // module size; maxGrowth times this after instrumentation
	Types         int
	Params        int // per function
	Results       int // per function or block
	Functions     int // imported ones included
	Globals       int
	Exports       int
	Custom        int // sections
	TableEntries  int // of all tables at the start, and of all element segments
	DataSegments  int
	BodyBytes     int // per function
	Locals        int // per function, parameters included
	Blocks        int // in a function
	Depth         int // block nesting depth
	BranchTargets int // per br_table
	Product       int // locals times blocks of a function
	ProductSum    int // summed over all functions
}

const maxGrowth = 3

// MaxBytes is the maximum size of a policy module.
const MaxBytes = 16 << 20

// DefaultLimits returns the limits for policies.
func DefaultLimits() Limits {
	return Limits{
		Bytes: MaxBytes, Types: 10_000, Params: 64, Results: 16, Functions: 20_000, Globals: 10_000,
		Exports: 20_000, Custom: 1000, TableEntries: 1 << 16, DataSegments: 100_000, BodyBytes: 128 << 10, Locals: 1024, Blocks: 8192, Depth: 2000, BranchTargets: 4096,
		Product: 1_000_000, ProductSum: 4_000_000,
	}
}
