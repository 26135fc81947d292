package plugins

import (
	"fmt"
	"time"
)

// PageSize is the size of a WebAssembly memory page in bytes.
const PageSize = 65536

// MaxMemoryPages is the upper bound of an instance's memory: 64 MiB.
const MaxMemoryPages = 1024

// Limits bound the resources of one policy. A unit of fuel is about one executed instruction,
// independent of the machine. The time limits cover work that fuel does not measure. They count the
// call's own CPU time, so that other load on the machine does not fail a policy.
type Limits struct {
	Fuel           int64         // base amount per call
	FuelPerItem    int64         // added for each segment or record
	MemoryPages    uint32        // per instance
	RetentionTime  time.Duration // for one pass
	CompactionTime time.Duration // for one call with up to 256 KiB of records; a larger record gets more
	ConfigBytes    int           // maximum size of the settings
	FuelPerByte    int64         // added for each byte of keys, values and headers that the policy sees
}

// DefaultLimits returns limits that suffice for every SDK, including Go with its garbage collector.
func DefaultLimits() Limits {
	return Limits{
		Fuel: 10_000_000, FuelPerItem: 100_000, FuelPerByte: 20_000, MemoryPages: 256,
		RetentionTime: 2 * time.Second, CompactionTime: 2 * time.Second, ConfigBytes: 64 << 10,
	}
}

// Valid returns nil if l can be used, else an error that names the limit.
func (l Limits) Valid() error {
	switch {
	case l.Fuel <= 0 || l.Fuel > 1<<50:
		return fmt.Errorf("the fuel (instruction budget) per call is %d, but must be from 1 to 2^50", l.Fuel)
	case l.FuelPerItem < 0 || l.FuelPerItem > 1<<30:
		return fmt.Errorf("the fuel (instruction budget) per segment or record is %d, but must be from 0 to 2^30", l.FuelPerItem)
	case l.FuelPerByte < 0 || l.FuelPerByte > 1<<30:
		return fmt.Errorf("the fuel (instruction budget) per byte is %d, but must be from 0 to 2^30", l.FuelPerByte)
	case l.MemoryPages == 0 || l.MemoryPages > MaxMemoryPages:
		return fmt.Errorf("the memory limit is %d pages of 64 KiB, but must be from 1 to %d", l.MemoryPages, MaxMemoryPages)
	case l.RetentionTime <= 0:
		return fmt.Errorf("the time limit for a retention policy is %v, but must be positive", l.RetentionTime)
	case l.CompactionTime <= 0:
		return fmt.Errorf("the time limit for a compaction policy is %v, but must be positive", l.CompactionTime)
	case l.ConfigBytes <= 0 || l.ConfigBytes > 64<<10:
		return fmt.Errorf("the size limit for policy settings is %d bytes, but must be from 1 to %d", l.ConfigBytes, 64<<10)
	}
	return nil
}

// FuelFor returns the fuel for a call with the given number of segments or records, without
// the fuel for the records' bytes.
func (l Limits) FuelFor(items int) int64 { return l.Fuel + int64(items)*l.FuelPerItem }
