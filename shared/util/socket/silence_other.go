//go:build !linux

package socket

import (
	"context"
	"log/slog"
)

// WatchAllPeers does nothing outside Linux.
func WatchAllPeers(context.Context, *slog.Logger) {}

// AbortIfSilent does nothing outside Linux.
func AbortIfSilent(int) (aborted bool) { return false }
