package rpc

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/backlog"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// statsBudgetBytes returns how many bytes statistics may use. It shrinks with the free disk space, and reaches 0
// before any call is refused.
func (s *Server) statsBudgetBytes() int64 {
	const freeSpaceDivisor = 8
	// There is a reason only if disk space is so short that async calls are rejected.
	if s.config.Node.CallRejectionReason() != "" {
		return 0
	}
	return min(s.config.MaxStatsBytes, s.config.Node.AvailableBytes()/freeSpaceDivisor)
}

// StatsUnavailableReason returns a message that explains why no statistics are kept, or "" if they are. Its
// receiver is the wrapper of Server that the operators' HTTP routes (package httpapi) use.
func (l leaderAPI) StatsUnavailableReason() string {
	switch {
	case l.config.MaxStatsBytes == 0:
		return "Statistics are disabled because QUEUE_STATS_BYTES is 0. Set it to a positive size to enable them."
	case l.statsBudgetBytes() == 0:
		return "Statistics are not recorded while the queue's disk is nearly full. Free up space or enlarge the disk."
	}
	return ""
}

// Backlog implements httpapi.Queue.
func (l leaderAPI) Backlog() *backlog.History { return l.config.Backlog }

// HandIn is the RPC with which an edge or a scaler submits a report for the usage statistics.
func (s *Server) HandIn(
	ctx context.Context, r *connect.Request[wire.StatsReport],
) (*connect.Response[wire.StatsReceipt], error) {
	report := r.Msg
	if err := validateStatsReport(httpserver.CallerRole(ctx), report); err != nil {
		return nil, err
	}
	var hasNoStats bool
	if err := (leaderAPI{s}).ReadState(ctx, func(m *fsm.Machine) {
		hasNoStats = fsm.StateOf[*statsfsm.State](m).IsEmpty()
	}); err != nil {
		return nil, err
	}
	// The leader, not the sender, sets the capacity, so that every node applies the same one. With 0, the state machine
	// deletes all statistics.
	report.CapacityBytes = s.statsBudgetBytes()
	if report.CapacityBytes == 0 {
		report.Entries = nil
		// There is nothing to delete. Write nothing, so that releases without statistics can still read the
		// Raft log. The report is discarded, so the sender must start again, unless statistics are turned
		// off.
		if hasNoStats {
			return connect.NewResponse(&wire.StatsReceipt{NeedsFullState: s.config.MaxStatsBytes > 0}), nil
		}
	}
	report.KeepHistograms = true
	body, err := proto.Marshal(report)
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	results, _, err := s.config.Node.Propose(ctx, []raftcmd.Command{
		raftcmd.KindCommand{Kind: statsfsm.Kind.Number, Body: body},
	})
	if err != nil {
		return nil, s.toRPCError(err)
	}
	if report.CapacityBytes == 0 { // operators wait for this line before they downgrade to a release without statistics
		s.config.Log.Info("statistics deleted", "reason", leaderAPI{s}.StatsUnavailableReason())
	}
	// Stale means that the report is from a scaler other than the one whose state the statistics hold, so the
	// sender must send its full state.
	needsFullState := results[0].Code == fsm.Stale || report.CapacityBytes == 0
	return connect.NewResponse(&wire.StatsReceipt{NeedsFullState: needsFullState}), nil
}

func validateStatsReport(role string, report *wire.StatsReport) error {
	if role != RoleScaler && statsfsm.HasScalerEntries(report) {
		return connect.NewError(connect.CodePermissionDenied, fmt.Errorf("role %s may only report call counts", role))
	}
	for _, e := range report.GetEntries() {
		// A function's name may include its namespace. A Level entry holds a function's replica count and
		// namespace.
		if len(e.GetFunction()) > 2*maxNameBytes || len(e.GetLevel().GetNamespace()) > maxNameBytes {
			return connect.NewError(connect.CodeInvalidArgument, errors.New("a name in the report is too long"))
		}
	}
	return nil
}
