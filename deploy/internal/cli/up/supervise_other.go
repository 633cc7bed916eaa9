//go:build !linux && !darwin

package up

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/spf13/cobra"
)

var errUnsupportedOS = errors.New("`slimfaas up` runs only on Linux and macOS; " +
	"use `make up` to run SlimFaas in containers")

// NewSuperviseCommand returns a command that always fails. On Linux and macOS, this hidden command runs SlimFaas in
// the background for `slimfaas up`, and the argument is the environment.
func NewSuperviseCommand([]string) *cobra.Command {
	return &cobra.Command{
		Use:    SuperviseCommand,
		Short:  "Run the shared SlimFaas (started by `slimfaas up`)",
		Hidden: true,
		RunE:   func(*cobra.Command, []string) error { return errUnsupportedOS },
	}
}

// detachedProcAttr and the functions below are stubs that let the package compile on this system. They are
// documented in detach_unix.go.
func detachedProcAttr() *syscall.SysProcAttr { return nil }

func acquireFileLock(context.Context, string) (release func(), err error) {
	return nil, errUnsupportedOS
}

func isFileLocked(string) bool { return false }

func acquirePOSIXLock(*os.File) error { return errUnsupportedOS }

func findLockHolder(*os.File) (pid int, isHeld bool) { return 0, false }

func resumeProcess(int) {}
