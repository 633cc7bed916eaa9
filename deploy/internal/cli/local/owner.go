//go:build !windows

package local

import (
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// ownedByCurrentUser reports whether this user owns a file. The CLI checks this before it trusts the control socket of
// a stack. In a shared directory such as /tmp, another user could create such a socket and point the CLI at a server
// that collects its API key.
func ownedByCurrentUser(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	file, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(file.Uid) == os.Getuid()
}

// ownerName returns the name of a file's owner, or "" if that is unknown.
func ownerName(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	file, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	owner, err := user.LookupId(strconv.Itoa(int(file.Uid)))
	if err != nil {
		return ""
	}
	return owner.Username
}
