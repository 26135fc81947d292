package local

const policyFile = "policy-checkpoint"

// SetPolicyCheckpoint stores the progress of the compaction policy, which must be encodable as JSON.
// It survives a truncation.
func (l *Log) SetPolicyCheckpoint(state any) error { return l.writeState(policyFile, state) }

// PolicyCheckpoint decodes the value last given to SetPolicyCheckpoint into state. It fails if there is none.
func (l *Log) PolicyCheckpoint(state any) error { return l.readState(policyFile, state) }
