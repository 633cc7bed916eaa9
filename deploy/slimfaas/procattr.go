//go:build !windows

package main

import "syscall"

// detachedProcAttr starts a program in its own session, so that it outlives the command.
var detachedProcAttr = syscall.SysProcAttr{Setsid: true}
