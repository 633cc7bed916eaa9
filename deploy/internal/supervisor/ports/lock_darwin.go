package ports

import "golang.org/x/sys/unix"

// fcntlLockCommand is the fcntl command that locks a byte range. On macOS the lock belongs to the process.
const fcntlLockCommand = unix.F_SETLK
