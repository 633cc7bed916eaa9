//go:build !windows

package local

import (
	"os"
	"syscall"
)

// ownedByCurrentUser reports whether this user owns a file. The CLI checks this before it trusts the control
// socket of a stack (a SlimFaas that runs on this machine). In a shared directory such as /tmp, another user
// could create such a socket and point the CLI at a server that collects its API key.
func ownedByCurrentUser(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	file, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(file.Uid) == os.Getuid()
}
