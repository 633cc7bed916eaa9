package ports

import "golang.org/x/sys/unix"

// fcntlLockCommand is the fcntl command that locks a byte range. The lock belongs to the open file, so two
// port allocators in one process also exclude each other.
const fcntlLockCommand = unix.F_OFD_SETLK
