//go:build !linux

package deadpeer

import (
	"context"
	"log/slog"
	"net/netip"
	"time"
)

// run leaves dead peers to the kernel.
func run(context.Context, *slog.Logger, time.Duration, time.Duration) error { return nil }

func findConnections(replicaSet, map[int]watchedConn) error { return nil }

func peerOf(int) netip.AddrPort { return netip.AddrPort{} }
