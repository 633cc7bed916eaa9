package ports

import "golang.org/x/sys/unix"

// setLock locks for one program.
const setLock = unix.F_SETLK
