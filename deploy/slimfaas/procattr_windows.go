package main

import "syscall"

// detachedProcAttr starts a program, such as the browser, in its own process group, so that it outlives the
// slimfaas command that started it.
var detachedProcAttr = syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
