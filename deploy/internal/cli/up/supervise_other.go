//go:build !linux && !darwin

package up

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/spf13/cobra"
)

var errSystem = errors.New("`slimfaas up` runs on Linux and macOS; `make up` starts SlimFaas in containers here")

// NewSupervisor needs what the local stack needs.
func NewSupervisor([]string) *cobra.Command {
	return &cobra.Command{
		Use: Supervise, Short: "Run SlimFaas for those who join it; `slimfaas up` starts this", Hidden: true,
		RunE: func(*cobra.Command, []string) error { return errSystem },
	}
}

func detached() *syscall.SysProcAttr { return nil }

func lock(context.Context, string) (release func(), err error) { return nil, errSystem }

func holdFile(*os.File) error { return errSystem }

func holderOf(*os.File) (pid int, held bool) { return 0, false }
