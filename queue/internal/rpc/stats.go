package rpc

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// statsRoom is how many bytes statistics may have. They shrink with the disk's room, and are gone before a call is refused.
func (s *Server) statsRoom() int64 {
	const share = 8
	if s.config.Node.Refusal() != "" {
		return 0
	}
	return min(s.config.StatsBytes, s.config.Node.Room()/share)
}

func (l leader) NoStats() string {
	switch {
	case l.config.StatsBytes == 0:
		return "The queue keeps no statistics, because QUEUE_STATS_BYTES is 0."
	case l.statsRoom() == 0:
		return "The queue keeps no statistics while its disk is nearly full. Give the disk more room."
	case l.config.Node.KindVersion(stats.Kind.Name) == 0:
		return "The queue keeps statistics when all its nodes run this release. Finish the upgrade."
	}
	return ""
}

// HandIn adds a report to the statistics.
func (s *Server) HandIn(
	ctx context.Context, r *connect.Request[wire.StatsReport],
) (*connect.Response[wire.StatsReceipt], error) {
	report := r.Msg
	if err := checkReport(serve.Role(ctx), report); err != nil {
		return nil, err
	}
	var empty bool
	if err := (leader{s}).Read(ctx, func(m *fsm.Machine) { empty = fsm.StateOf[*stats.State](m).Empty() }); err != nil {
		return nil, err
	}
	report.Room = s.statsRoom()
	if report.Room == 0 {
		report.Entries = nil
		if empty { // the log stays one that older releases read
			return connect.NewResponse(&wire.StatsReceipt{BeginAnew: s.config.StatsBytes > 0}), nil
		}
	}
	if s.config.Node.KindVersion(stats.Kind.Name) == 0 {
		return nil, connect.NewError(connect.CodeUnimplemented, errors.New("a queue node runs an older release"))
	}
	body, err := proto.Marshal(report)
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	results, _, err := s.config.Node.Propose(ctx, []raftcmd.Command{raftcmd.ToKind{Kind: stats.Kind.Number, Body: body}})
	if err != nil {
		return nil, s.failed(err)
	}
	if report.Room == 0 { // operators wait for this line before they go back to a release without statistics
		s.config.Log.Info("statistics deleted", "reason", leader{s}.NoStats())
	}
	return connect.NewResponse(&wire.StatsReceipt{BeginAnew: results[0].Code == fsm.Stale || report.Room == 0}), nil
}

func checkReport(role string, report *wire.StatsReport) error {
	if role != RoleScaler && stats.OfScaler(report) {
		return connect.NewError(connect.CodePermissionDenied, fmt.Errorf("role %s may report calls only", role))
	}
	for _, e := range report.GetEntries() {
		if len(e.GetFunction()) > 2*maxName || len(e.GetLevel().GetNamespace()) > maxName { // a name may have its namespace
			return connect.NewError(connect.CodeInvalidArgument, errors.New("a name in the report is too long"))
		}
	}
	return nil
}
