// Package guard holds a node's right to its bucket. It verifies the claim, writes topic changes and
// metadata snapshots, and fences the node for good once another has taken over.
package guard
