package binary

import (
	"os/exec"
	"syscall"
)

// DieWithParent makes the kernel kill the child if the test binary dies.
func DieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// ownGroup lets kill reach a node's policy compiler, which would otherwise write to the data directory
// while the test removes it. It must follow DieWithParent.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr.Setpgid = true }

func kill(cmd *exec.Cmd) {
	if cmd.Process.Signal(syscall.Signal(0)) == nil { // otherwise the ID may have been reused
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
}
