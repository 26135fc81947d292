package control

import "strings"

// Rebuilt reports whether the holder's control database comes from a rebuild.
func (c *Claim) Rebuilt() bool {
	return strings.HasPrefix(c.rec.Line, "rebuild-")
}
