package main

import "syscall"

// detachedProcAttr starts a program in its own process group, so that it outlives the command.
var detachedProcAttr = syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
