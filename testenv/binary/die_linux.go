package binary

import (
	"os/exec"
	"syscall"
)

// DieWithParent makes the kernel kill the child if the test binary dies.
func DieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
