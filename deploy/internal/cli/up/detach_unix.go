//go:build linux || darwin

package up

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// detachedProcAttr returns attributes that start a process in its own Unix session (setsid), so that neither
// Ctrl-C nor closing the terminal affects it.
func detachedProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// acquireFileLock takes an exclusive lock (flock) on a file, waiting until ctx is done.
func acquireFileLock(ctx context.Context, path string) (release func(), err error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("opening a lock: %w", err)
	}
	for {
		err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return func() { file.Close() }, nil
		}
		// Sleep returns false if ctx is done.
		if !errors.Is(err, unix.EWOULDBLOCK) || !notify.Sleep(ctx, pollInterval) {
			file.Close()
			return nil, fmt.Errorf("waiting for the lock %s: %w", path, errors.Join(ctx.Err(), err))
		}
	}
}

// isFileLocked reports whether a process holds an exclusive flock on the file.
func isFileLocked(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	return errors.Is(unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// acquirePOSIXLock takes a POSIX lock on the file. Unlike with flock, other processes can look up the
// holder's pid. The lock lasts until the file is closed or this process exits.
func acquirePOSIXLock(file *os.File) error {
	return unix.FcntlFlock(file.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}

// findLockHolder reports whether another process holds the lock that acquirePOSIXLock takes, and returns its
// pid. The pid is 0 if that process is in another PID namespace.
func findLockHolder(file *os.File) (pid int, isHeld bool) {
	lock := unix.Flock_t{Type: unix.F_RDLCK}
	if err := unix.FcntlFlock(file.Fd(), unix.F_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		return 0, false
	}
	return max(0, int(lock.Pid)), true
}

// resumeProcess continues a process that Ctrl-Z has suspended, with the rest of its pipeline.
func resumeProcess(pid int) {
	if group, err := unix.Getpgid(pid); err == nil && group == pid {
		pid = -group
	}
	_ = unix.Kill(pid, unix.SIGCONT) // fails only if it has exited
}
