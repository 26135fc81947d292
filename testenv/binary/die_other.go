//go:build !linux

package binary

import "os/exec"

// DieWithParent does nothing on this platform.
func DieWithParent(*exec.Cmd) {}

func ownGroup(*exec.Cmd) {}

func kill(cmd *exec.Cmd) { _ = cmd.Process.Kill() }
