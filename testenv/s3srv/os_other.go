//go:build !linux

package s3srv

import "os/exec"

// dieWithParent does nothing on this platform, so the child outlives a killed test binary.
func dieWithParent(*exec.Cmd) {}

// checkXattrs does nothing on this platform; versitygw reports missing support itself.
func checkXattrs(string) error { return nil }
