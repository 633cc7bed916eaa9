package ports

import "golang.org/x/sys/unix"

// setLock locks for one open file, so that two ranges of one program keep apart, too.
const setLock = unix.F_OFD_SETLK
