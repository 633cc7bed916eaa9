package cli

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// isIgnored reports whether this process ignores a signal.
func isIgnored(sig syscall.Signal) bool {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", os.Getpid())
	return err == nil && info.Proc.P_sigignore&(1<<(sig-1)) != 0
}
