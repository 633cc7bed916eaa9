//go:build unix

package main

import (
	"fmt"
	"os"
	"syscall"
)

// lockUntilExit takes an exclusive lock on a file, as a model server takes a GPU. If the lock is taken, it leaves a
// mark that fails all later starts too, so that a restart cannot hide the overlap.
func lockUntilExit(path string) error {
	mark := path + ".contended"
	if _, err := os.Stat(mark); err == nil {
		return fmt.Errorf("two processes have competed for %s", path)
	}
	fd, err := syscall.Open(path, syscall.O_CREAT|syscall.O_RDWR, 0o600) // an os.File would be closed when collected
	if err != nil {
		return fmt.Errorf("opening %s: %w", path, err)
	}
	if err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = os.WriteFile(mark, nil, 0o600) // the lock's error is the one to report
		return fmt.Errorf("locking %s: %w", path, err)
	}
	return nil
}
