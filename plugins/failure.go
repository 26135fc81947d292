package plugins

import (
	"errors"
	"fmt"
)

// Class is the category of a policy failure, as shown in logs, status and metrics.
type Class string

// The failure classes. Those up to SelfTest occur while a policy is loaded.
const (
	Missing   Class = "E_MISSING"  // the module does not exist
	Digest    Class = "E_DIGEST"   // the module does not match its digest
	Signature Class = "E_SIG"      // no trusted key has signed the module
	Scan      Class = "E_SCAN"     // the module is malformed, uses a forbidden feature or exceeds a structural limit
	Import    Class = "E_IMPORT"   // the module has an unsupported import
	ABI       Class = "E_ABI"      // the exports or the manifest are invalid
	Grant     Class = "E_GRANT"    // the manifest requests more than the operator grants
	Compile   Class = "E_COMPILE"  // compilation failed or exceeded its limits
	Init      Class = "E_INIT"     // the instance failed to start or to allocate its input
	Config    Class = "E_CONFIG"   // the policy rejected its settings
	SelfTest  Class = "E_SELFTEST" // the policy is not deterministic

	Trap     Class = "E_TRAP"     // unreachable code, an out-of-bounds access or a division by zero
	Fuel     Class = "E_FUEL"     // the policy ran out of fuel
	Deadline Class = "E_DEADLINE" // the policy timed out
	Exit     Class = "E_EXIT"     // the policy exited
	Status   Class = "E_STATUS"   // the policy returned an error status
	Output   Class = "E_OUTPUT"   // the output is invalid
	Busy     Class = "E_BUSY"     // the node could not run the policy in time

	Quarantine Class = "E_QUARANTINE" // the policy is suspended after repeated failures
)

// OwnFault reports whether the failure is caused by the policy's code rather than by the node, the
// operator or the bucket.
func (c Class) OwnFault() bool {
	switch c {
	case Init, Config, SelfTest, Trap, Fuel, Deadline, Exit, Status, Output:
		return true
	default:
		return false
	}
}

// Failure is a classified policy error.
type Failure struct {
	Class Class
	Err   error
}

// Fail returns a *Failure whose cause is formatted as by fmt.Errorf.
func Fail(class Class, format string, args ...any) error {
	return &Failure{class, fmt.Errorf(format, args...)}
}

// Error returns "class: text".
func (f *Failure) Error() string { return string(f.Class) + ": " + f.Err.Error() }

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Err }

// ClassOf returns the class of the first Failure in err's chain, or "" if there is none.
func ClassOf(err error) Class {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f.Class
	}
	return ""
}
