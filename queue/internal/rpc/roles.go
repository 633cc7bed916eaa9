package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// Client roles. A client's token determines its role.
const (
	// RoleEdge is a proxy process, which submits and delivers calls.
	RoleEdge = "edge"
	// RoleQueue is another queue node, or the queue's command-line tool as run by an operator.
	RoleQueue = "queue"
	// RoleScaler is the process that starts and stops replicas.
	RoleScaler = "scaler"
)

// roleOfOp returns the only role that may submit op. It returns "" for operations that are checked elsewhere:
// CloseSession, and those that this node does not know.
func roleOfOp(op *wire.Op) string {
	switch op := op.GetOp().(type) {
	case *wire.Op_Accept, *wire.Op_AcceptFrame, *wire.Op_PutPart, *wire.Op_DropUpload, *wire.Op_Callback, *wire.Op_Cancel,
		*wire.Op_SetScale, *wire.Op_WriteData, *wire.Op_ReadData, *wire.Op_Publish, *wire.Op_OrderedAccept,
		*wire.Op_OrderedPublish:
		return RoleEdge
	case *wire.Op_AcquireLock, *wire.Op_ReleaseLock, *wire.Op_RecordActivity:
		return RoleScaler
	case *wire.Op_OpenSession:
		return roleOfSession(op.OpenSession.GetKind())
	default: // for Op_CloseSession, see ownsSession
		return ""
	}
}

// roleOfSession returns the role that opens sessions of the given kind, or "" if the kind is unknown.
func roleOfSession(kind wire.SessionKind) string {
	switch kind {
	case wire.SessionKind_SESSION_KIND_EDGE:
		return RoleEdge
	case wire.SessionKind_SESSION_KIND_SCALER:
		return RoleScaler
	default:
		return ""
	}
}

// authorizeOps returns an error if any operation is reserved for another role. The whole batch is then
// rejected, because no SlimFaas program sends such a batch.
func authorizeOps(role string, ops []*wire.Op) error {
	for _, op := range ops {
		if requiredRole := roleOfOp(op); requiredRole != "" && requiredRole != role {
			return connect.NewError(connect.CodePermissionDenied,
				fmt.Errorf("role %s may not request %T, which requires the role %s", role, op.GetOp(), requiredRole))
		}
	}
	return nil
}

// ownsSession reports whether the client that sent this Submit request opened the session that c would close. A
// session's owner has the role for the session's kind, and knows its incarnation, the secret ID of that process. For an
// unknown session it returns true, and leaves it to the state machine to report the error.
func (su *submission) ownsSession(c *wire.CloseSession) bool {
	isOwner := true
	su.server.config.Node.View(func(m *fsm.Machine) {
		if s, ok := m.Session(c.GetSession()); ok {
			isOwner = roleOfSession(wire.SessionKind(s.Kind)) == su.role && s.Incarnation == c.GetIncarnation()
		}
	})
	return isOwner
}

// isSessionNameTaken reports whether a live session of another kind (edge or scaler) has the requested name.
// A new session replaces any other of the same name, so without this check an edge could end a scaler's
// session, or the reverse.
func (su *submission) isSessionNameTaken(request *wire.OpenSession) (isTaken bool) {
	su.server.config.Node.View(func(m *fsm.Machine) {
		s, ok := m.SessionNamed(request.GetName())
		isTaken = ok && !s.Expired && wire.SessionKind(s.Kind) != request.GetKind()
	})
	return isTaken
}

// roleInterceptor rejects calls of procedures that rolesByProcedure does not allow for the client's role.
type roleInterceptor struct{}

// rolesByProcedure lists the roles that may call each RPC. An RPC that is not listed is denied to all.
var rolesByProcedure = map[string][]string{
	wireconnect.QueueServiceSubmitProcedure:      {RoleEdge, RoleScaler}, // see also roleOfOp
	wireconnect.QueueServiceDeliverProcedure:     {RoleEdge},
	wireconnect.QueueServiceHeartbeatProcedure:   {RoleScaler},
	wireconnect.QueueServiceGetCallProcedure:     {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceGetResultProcedure:   {RoleEdge},
	wireconnect.QueueServiceFactsProcedure:       {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceDemandProcedure:      {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceClusterProcedure:     {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceReadPayloadProcedure: {RoleEdge},
	wireconnect.TableServicePullProcedure:        {RoleEdge, RoleScaler, RoleQueue},

	wireconnect.JobServiceChangeProcedure:        {RoleEdge, RoleScaler}, // see also roleOfJobChange
	wireconnect.JobServiceGetRunProcedure:        {RoleEdge},
	wireconnect.JobServiceListRunsProcedure:      {RoleEdge},
	wireconnect.JobServiceListJobsProcedure:      {RoleEdge, RoleScaler},
	wireconnect.JobServiceListSchedulesProcedure: {RoleEdge},
	wireconnect.JobServiceWorkProcedure:          {RoleScaler},

	wireconnect.HostServiceWatchHostsProcedure:      {RoleEdge, RoleScaler},
	wireconnect.WorkerServiceChangeWorkersProcedure: {RoleEdge},
	wireconnect.WorkerServiceEndWorkerCallProcedure: {RoleEdge},

	wireconnect.StreamServiceAwaitWorkerStreamsProcedure: {RoleEdge},
	wireconnect.WorkerServiceWatchWorkersProcedure:       {RoleScaler},

	wireconnect.LogServiceReadProcedure:     {RoleEdge},
	wireconnect.AskServiceAskProcedure:      {RoleEdge},
	wireconnect.StatsServiceHandInProcedure: {RoleEdge, RoleScaler}, // see also validateStatsReport

	wireconnect.PreviewServiceChangePreviewsProcedure: {RoleScaler},

	wireconnect.DataServiceReadDataProcedure: {RoleEdge},
	wireconnect.DataServiceReadFileProcedure: {RoleEdge},

	wireconnect.StreamServiceServeStreamsProcedure: {RoleEdge},

	wireconnect.AdminServiceNodeProcedure:          {RoleQueue},
	wireconnect.AdminServiceAddMemberProcedure:     {RoleQueue},
	wireconnect.AdminServicePromoteMemberProcedure: {RoleQueue},
	wireconnect.AdminServiceRemoveMemberProcedure:  {RoleQueue},
	wireconnect.AdminServiceTransferProcedure:      {RoleQueue},
	wireconnect.AdminServiceBackupProcedure:        {RoleQueue},
}

func (roleInterceptor) authorize(ctx context.Context, procedure string) error {
	role := httpserver.CallerRole(ctx)
	if slices.Contains(rolesByProcedure[procedure], role) {
		return nil
	}
	return connect.NewError(connect.CodePermissionDenied, errors.New("role "+role+" may not call "+procedure))
}

func (i roleInterceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		if err := i.authorize(ctx, r.Spec().Procedure); err != nil {
			return nil, err
		}
		return next(ctx, r)
	}
}

func (roleInterceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (i roleInterceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, c connect.StreamingHandlerConn) error {
		if err := i.authorize(ctx, c.Spec().Procedure); err != nil {
			return err
		}
		return next(ctx, c)
	}
}
