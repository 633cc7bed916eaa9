// Package files implements `slimfaas files`, a static file server that listens on loopback.
package files

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/program"
)

const (
	// drainTimeout is how long downloads may continue after a shutdown is requested.
	drainTimeout = 5 * time.Second
	// maxConnections is well above what the browsers of one machine open.
	maxConnections = 1024
)

const longHelp = `Serve a directory on 127.0.0.1, at the port in $PORT or at a free port.

A directory is served as its index.html, or else as a listing. /about serves about.html, and 404.html is used for
missing files. Names that begin with a dot are hidden, except .well-known. Symbolic links that lead out of the
directory are not followed.

With --spa, a path that matches no file gets /index.html, so that the deep links of a single-page application work.
A missing script or image is still a 404.`

// New returns the `files` command. environ holds NAME=value lines.
func New(environ []string) *cobra.Command {
	var isSPA bool
	command := &cobra.Command{
		Use:   "files [DIRECTORY]",
		Short: "Serve a directory as a static site",
		Example: `  slimfaas files
  slimfaas files ./public
  slimfaas files --spa ./dist`,
		Long: longHelp,
		// The message for too few arguments is empty, because none is required.
		Args: cli.ArgsBetween(0, 1, ""),
		RunE: func(c *cobra.Command, args []string) error {
			dir := "."
			if len(args) > 0 {
				dir = args[0]
			}
			dir, err := filepath.Abs(dir)
			if err != nil {
				return fmt.Errorf("resolving the directory: %w", err)
			}
			if info, err := os.Stat(dir); err != nil {
				return program.UsageErrorf("%w", err)
			} else if !info.IsDir() {
				return program.UsageErrorf("%s is not a directory", dir)
			}
			port := "0"
			isFunction := false
			for _, line := range environ {
				isFunction = isFunction || strings.HasPrefix(line, "SLIMFAAS_FUNCTION=")
				if value, ok := strings.CutPrefix(line, "PORT="); ok && value != "" {
					port = value
				}
			}
			address := net.JoinHostPort("127.0.0.1", port)
			log := slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil))
			return run(c.Context(), newHandler(dir, isSPA), address, log, func(address string) {
				if isFunction { // this address bypasses the edge, and stops working when the function sleeps
					fmt.Fprintf(c.OutOrStdout(), "serving %s\n", dir)
					return
				}
				fmt.Fprintf(c.OutOrStdout(), "http://%s/ serves %s\n", address, dir)
			})
		},
	}
	command.Flags().BoolVar(&isSPA, "spa", false, "serve /index.html for unknown paths, for a single-page application")
	return command
}

// run serves site until ctx is done. It calls onListening with the address once it listens.
func run(ctx context.Context, site http.Handler, address string, log *slog.Logger, onListening func(string)) error {
	server := httpserver.New(httpserver.Options{Name: "files", Handler: site, Log: log, MaxConns: maxConnections})
	if err := server.Listen(ctx, address); err != nil {
		return err
	}
	onListening(server.Addr().String())
	if err := server.Run(ctx, drainTimeout); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
