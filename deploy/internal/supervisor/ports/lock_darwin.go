package ports

import "golang.org/x/sys/unix"

// fcntlLockCommand is the fcntl command that locks a byte range. On macOS the lock belongs to the process, so
// two port allocators in one process do not exclude each other, as they do on Linux.
const fcntlLockCommand = unix.F_SETLK
