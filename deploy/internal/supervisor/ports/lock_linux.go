package ports

import "golang.org/x/sys/unix"

// setLock is the fcntl command that locks a byte range. The lock belongs to the open file, so two Ranges in
// one process also exclude each other.
const setLock = unix.F_OFD_SETLK
