package rpc

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/hosts"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// WatchHosts is a long poll that returns the reserved host names to an edge or a scaler.
func (s *Server) WatchHosts(
	ctx context.Context, r *connect.Request[wire.WatchHostsRequest],
) (*connect.Response[wire.WatchHostsResponse], error) {
	var list *wire.WatchHostsResponse
	read := func(m *fsm.Machine) { list = hosts.ListForWatch(m, r.Msg) }
	if r.Msg.GetAllowStale() {
		s.config.Node.View(read)
		return connect.NewResponse(list), nil
	}
	changeCount := s.hostChangeCount.Load()
	if err := (leaderAPI{s}).ReadState(ctx, read); err != nil {
		return nil, err
	}
	waitMs := min(r.Msg.GetWaitMs(), uint64(maxLongPollDuration.Milliseconds()))
	ctx, cancel := context.WithTimeout(ctx, time.Duration(waitMs)*time.Millisecond)
	defer cancel()
	for list.GetRevision() == r.Msg.GetKnown() && ctx.Err() == nil {
		// Like the watches of workers, this one must end with the leadership and at shutdown.
		changed, isServing := s.workerWatchState.nextChange()
		if !isServing {
			return nil, s.NotLeader()
		}
		if count := s.hostChangeCount.Load(); count != changeCount {
			changeCount = count
			s.config.Node.View(read)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return connect.NewResponse(list), nil
}

// NotifyHostChanges wakes the WatchHosts calls if changes affect hosts. Register it with the node's OnChange.
func (s *Server) NotifyHostChanges(_ uint64, changes []fsm.Change) {
	for i := range changes {
		if hosts.IsChange(&changes[i]) {
			s.workerWatchState.updateAndNotify(func() { s.hostChangeCount.Add(1) })
			return
		}
	}
}

// ReleaseHost implements part of httpapi.Queue.
func (l leaderAPI) ReleaseHost(ctx context.Context, r hosts.Reservation) error {
	if err := l.config.Hosts.Release(ctx, r); err != nil {
		return l.toRPCError(err)
	}
	l.config.Log.Info("host released by an operator", "host", r.Host, "fn", r.Function)
	return nil
}
