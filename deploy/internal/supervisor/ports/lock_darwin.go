package ports

import "golang.org/x/sys/unix"

// setLock is the fcntl command that locks a byte range. On macOS the lock belongs to the process.
const setLock = unix.F_SETLK
