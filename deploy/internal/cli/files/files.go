// Package files is `slimfaas files`: it serves the files of a folder to this machine.
package files

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/serve"
)

const (
	// drain is how long downloads may go on when the server is told to end.
	drain = 5 * time.Second
	// maxConnections is more than the browsers of one machine open.
	maxConnections = 1024
)

const about = `Serve the files of a folder at 127.0.0.1, on the port in PORT, or on a free one.

A folder shows its index.html, else a list. /about shows about.html, and 404.html is shown for what is not there.
Files and folders whose names begin with a dot are not served, but for .well-known. No link leads out of the folder.`

// New makes the command. environ has lines NAME=value.
func New(environ []string) *cobra.Command {
	return &cobra.Command{
		Use: "files [FOLDER]", Short: "Serve the files of a folder, as for a static site", Long: about, GroupID: cli.System,
		Args: cli.Words(0, 1, ""),
		RunE: func(c *cobra.Command, args []string) error {
			folder := "."
			if len(args) > 0 {
				folder = args[0]
			}
			folder, err := filepath.Abs(folder)
			if err != nil {
				return fmt.Errorf("finding the folder: %w", err)
			}
			if info, err := os.Stat(folder); err != nil {
				return program.Misusef("%w", err)
			} else if !info.IsDir() {
				return program.Misusef("%s is no folder", folder)
			}
			port := "0"
			for _, line := range environ {
				if value, ok := strings.CutPrefix(line, "PORT="); ok && value != "" {
					port = value
				}
			}
			log := slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil))
			return run(c.Context(), folder, net.JoinHostPort("127.0.0.1", port), log, func(address string) {
				fmt.Fprintf(c.OutOrStdout(), "http://%s/ shows %s\n", address, folder)
			})
		},
	}
}

// run serves until ctx ends. ready is told the address.
func run(ctx context.Context, folder, address string, log *slog.Logger, ready func(address string)) error {
	server := serve.New(serve.Options{Name: "files", Handler: Handler(folder), Log: log, MaxConns: maxConnections})
	if err := server.Listen(ctx, address); err != nil {
		return err
	}
	ready(server.Addr().String())
	if err := server.Run(ctx, drain); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
