//go:build !windows

package main

import (
	"context"
	"io"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// copyLogFile copies the selected lines of a local stack's log file to w.
func copyLogFile(ctx context.Context, w io.Writer, path string, options logquery.Options) error {
	return process.CopyLogFile(ctx, w, path, options, nil)
}
