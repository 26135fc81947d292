package format

// ListSpelling allows data sets that record whether their file was text. It is used only if it is in force.
// All nodes must support it before a decimal is compared with a list, because 0.4.0 compares its bytes.
const ListSpelling Level = 4
