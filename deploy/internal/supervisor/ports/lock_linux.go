package ports

import "golang.org/x/sys/unix"

// fcntlLockCommand is the fcntl command that locks a byte range. Port n is reserved by locking byte n of a
// shared file. With this command the lock belongs to the open file rather than to the process, so two port
// allocators in one process also exclude each other.
const fcntlLockCommand = unix.F_OFD_SETLK
