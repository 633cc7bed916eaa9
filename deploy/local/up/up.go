// Package up exposes `slimfaas up` and its related commands to programs that embed them. Entries of environ have
// the form NAME=value.
package up

import (
	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/up"
)

// Supervise is the subcommand name of the hidden command that NewSupervisor returns.
const Supervise = up.SuperviseCommand

// New returns the command that runs the application in the working directory and scales it to zero when idle.
func New(environ []string) *cobra.Command { return up.New(environ) }

// NewDown returns the command that stops what `slimfaas up` runs for the working directory.
func NewDown(environ []string) *cobra.Command { return up.NewDown(environ) }

// NewInit returns the command that writes a manifest for the working directory.
func NewInit(environ []string) *cobra.Command { return up.NewInit(environ) }

// NewSupervisor returns the hidden command that runs the shared stack: the user's one background instance of
// SlimFaas, to which `slimfaas up` adds applications.
func NewSupervisor(environ []string) *cobra.Command { return up.NewSuperviseCommand(environ) }
