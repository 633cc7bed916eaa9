//go:build !windows

package main

import "syscall"

// detachedProcAttr starts a program, such as the browser, in its own session, so that it outlives the
// slimfaas command that started it.
var detachedProcAttr = syscall.SysProcAttr{Setsid: true}
