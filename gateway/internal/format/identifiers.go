package format

// The features that concern lists of identifiers.
const (
	// ListSpelling allows data sets that record whether their file was text. It is used only if it is in force.
	// All nodes must support it before a decimal is compared with a list, because 0.4.0 compares its bytes.
	ListSpelling Level = 4
	// IdentifierPolicies allows modules of policy ABI 1.4.
	IdentifierPolicies Level = 4
	// KeyReadings allows erase requests that decode keys or ignore case.
	KeyReadings Level = 4
	// EraseSearch is the support that all nodes need to search the records that an erase request leaves. The
	// level need not be in force, because earlier releases ignore the findings and claim no search.
	EraseSearch Level = 4
	// ManySurvivors allows an erase request to store more keys of a partition than other data sets can have.
	ManySurvivors Level = 4
)
