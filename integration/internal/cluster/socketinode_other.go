//go:build !linux

package cluster

import (
	"errors"
	"net"
)

// socketInode needs Linux.
func socketInode(_, _ *net.TCPAddr) (uint32, error) { return 0, errors.ErrUnsupported }
