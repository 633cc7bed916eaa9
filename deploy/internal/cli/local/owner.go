//go:build !windows

package local

import (
	"os"
	"syscall"
)

// ownedByCurrentUser reports whether this user owns a file. In a shared directory such as /tmp, another user
// could plant a stack that collects API keys.
func ownedByCurrentUser(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	file, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(file.Uid) == os.Getuid()
}
