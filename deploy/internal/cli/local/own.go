//go:build !windows

package local

import (
	"os"
	"syscall"
)

// own says whether a file is this user's: in a folder such as /tmp somebody else could leave a stack that collects keys.
func own(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	file, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(file.Uid) == os.Getuid()
}
