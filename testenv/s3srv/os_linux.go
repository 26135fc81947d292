package s3srv

import (
	"fmt"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// dieWithParent makes the kernel kill the child when this process exits for any reason.
func dieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// checkXattrs verifies that dir supports the user xattrs that versitygw needs.
func checkXattrs(dir string) error {
	if err := unix.Setxattr(dir, "user.strandline", []byte("1"), 0); err != nil {
		return fmt.Errorf("user xattrs: %w", err)
	}
	return unix.Removexattr(dir, "user.strandline")
}
