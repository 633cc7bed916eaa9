//go:build !linux

package httpserver

import (
	"errors"
	"net"
	"syscall"
)

// canDetachListener is false outside Linux, so the stubs below are never called.
const canDetachListener = false

func setInheritedOptions(_, _ string, _ syscall.RawConn) error { return errors.ErrUnsupported }

func acceptSocket(int) (int, *net.TCPAddr, error) { return -1, nil, errors.ErrUnsupported }

func closeSocketRaw(fd int) { closeSocket(fd) }
