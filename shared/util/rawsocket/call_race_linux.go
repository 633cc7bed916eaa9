//go:build race

package rawsocket

import "syscall"

// Race builds use ordinary system calls, because only those tell the race detector which bytes are accessed
// and that a read happens after a write.

func read(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Read(int(fd), p)
	return max(n, 0), err
}

func write(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Write(int(fd), p)
	return max(n, 0), err
}
