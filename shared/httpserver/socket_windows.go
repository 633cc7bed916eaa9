package httpserver

import (
	"errors"
	"net"
	"syscall"
)

// Only the CLI is built for Windows, and it runs no server.
var errUnsupported = errors.New("serving is not supported on Windows")

func peekByte(uintptr) (int, error) { return 0, errUnsupported }

func isReadable(uintptr) bool { return false }

func socketError(uintptr) (int, error) { return 0, errUnsupported }

// DuplicateSocket would return a new descriptor for a connection's socket. It always fails on Windows.
func DuplicateSocket(syscall.Conn) (int, error) { return -1, errUnsupported }

// AttachSocket would turn such a descriptor back into a connection. It always fails on Windows.
func AttachSocket(int) (*net.TCPConn, error) { return nil, errUnsupported }

func closeSocket(int) {}

func shutdownSocket(int) {}
