//go:build race

package socket

import "syscall"

// The race detector learns only from ordinary calls which bytes are touched, and that a read follows a write.

func read(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Read(int(fd), p)
	return max(n, 0), err
}

func write(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Write(int(fd), p)
	return max(n, 0), err
}
