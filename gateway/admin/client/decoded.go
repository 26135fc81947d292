package client

// Decoded is the readable form of a value that has the ID of a schema in the node's schema registry.
type Decoded struct {
	SchemaID string `json:"schema_id"`
	Format   string `json:"format,omitempty"` // of the schema, if it was found
	// JSON is the value as a JSON document. It is text, because many parsers would round its large integers.
	JSON  string `json:"json,omitempty"`
	Error string `json:"error,omitempty"` // set instead of JSON
}

// Unexamined counts the records that a condition could not be tested on, usually because their values
// cannot be decoded. They do not match.
type Unexamined struct {
	Records int64  `json:"records"`
	Offset  int64  `json:"offset"` // of one of them
	Cause   string `json:"cause"`  // for that one

	// Inapplicable counts other records, in which the condition needed a missing field or met another type.
	Inapplicable int64 `json:"inapplicable,omitempty"`
}

// Add adds the records of other, and keeps the first example.
func (u *Unexamined) Add(other Unexamined) {
	if u.Records == 0 {
		u.Offset, u.Cause = other.Offset, other.Cause
	}
	u.Records, u.Inapplicable = u.Records+other.Records, u.Inapplicable+other.Inapplicable
}
