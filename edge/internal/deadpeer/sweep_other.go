//go:build !linux

package deadpeer

import (
	"context"
	"log/slog"
	"time"
)

// run leaves dead peers to the kernel.
func run(context.Context, *slog.Logger, time.Duration, time.Duration) error { return nil }
