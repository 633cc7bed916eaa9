//go:build !linux && !darwin

package local

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// up would run the manifest as a local stack: SlimFaas and the functions as processes on this machine. It
// always fails on this platform, because a stack needs process groups and signals.
func (o *options) up(*cobra.Command, *manifest.Manifest) error {
	return errors.New("the local stack runs only on Linux and macOS; use `make up` to run SlimFaas in containers")
}
