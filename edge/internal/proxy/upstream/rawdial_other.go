//go:build !linux

package upstream

import "errors"

// startDial is never called outside Linux, where there is no event loop.
func startDial(string) (fd int, err error) { return -1, errors.ErrUnsupported }
