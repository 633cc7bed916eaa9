package rpc

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// Roles that callers have by their token.
const (
	RoleEdge   = "edge"
	RoleQueue  = "queue"
	RoleScaler = "scaler"
)

// roleOf is the one role that may ask for an operation of Submit. Empty: the operation is not known to this node, which is said
// elsewhere.
func roleOf(op *wire.Op) string {
	switch op := op.GetOp().(type) {
	case *wire.Op_Accept, *wire.Op_AcceptFrame, *wire.Op_PutPart, *wire.Op_DropUpload, *wire.Op_Callback, *wire.Op_Cancel,
		*wire.Op_SetScale, *wire.Op_WriteData:
		return RoleEdge
	case *wire.Op_AcquireLock, *wire.Op_ReleaseLock, *wire.Op_RecordActivity:
		return RoleScaler
	case *wire.Op_OpenSession:
		return roleOfSession(op.OpenSession.GetKind())
	default: // Op_CloseSession: whoever owns the session, see closeSession
		return ""
	}
}

// roleOfSession is the role whose sessions are of this kind; empty: there is no such kind.
func roleOfSession(k wire.SessionKind) string {
	switch k {
	case wire.SessionKind_SESSION_KIND_EDGE:
		return RoleEdge
	case wire.SessionKind_SESSION_KIND_SCALER:
		return RoleScaler
	default:
		return ""
	}
}

// permitted is an error where one of the operations is another role's: nothing of the batch is done then, for no program of ours sends
// such a batch.
func permitted(role string, ops []*wire.Op) error {
	for _, op := range ops {
		if wants := roleOf(op); wants != "" && wants != role {
			return connect.NewError(connect.CodePermissionDenied, fmt.Errorf("role %s may not ask for %T, which is for the role %s", role, op.GetOp(), wants))
		}
	}
	return nil
}

// owns says whether the caller is the one that opened a session: it has the role of the session's kind, and knows the incarnation. A
// session that is not there is nobody's, and the state machine says so.
func (b *submission) owns(c *wire.CloseSession) bool {
	owned := true
	b.server.config.Node.View(func(m *fsm.Machine) {
		if s, ok := m.Session(c.GetSession()); ok {
			owned = roleOfSession(wire.SessionKind(s.Kind)) == b.role && s.Incarnation == c.GetIncarnation()
		}
	})
	return owned
}

// taken says whether a name is that of a live session of another kind: opening one of this kind would end that.
func (b *submission) taken(o *wire.OpenSession) (taken bool) {
	b.server.config.Node.View(func(m *fsm.Machine) {
		s, ok := m.SessionNamed(o.GetName())
		taken = ok && !s.Vanished && wire.SessionKind(s.Kind) != o.GetKind()
	})
	return taken
}

// roleCheck lets each role call what it needs.
type roleCheck struct{}

var allowed = map[string][]string{
	wireconnect.QueueServiceSubmitProcedure:      {RoleEdge, RoleScaler}, // and each operation has its own role: roleOf
	wireconnect.QueueServiceDeliverProcedure:     {RoleEdge},
	wireconnect.QueueServiceHeartbeatProcedure:   {RoleScaler},
	wireconnect.QueueServiceGetCallProcedure:     {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceGetResultProcedure:   {RoleEdge},
	wireconnect.QueueServiceListDeadProcedure:    {RoleEdge},
	wireconnect.QueueServiceRedriveProcedure:     {RoleEdge},
	wireconnect.QueueServicePurgeProcedure:       {RoleEdge},
	wireconnect.QueueServiceListCallsProcedure:   {RoleEdge},
	wireconnect.QueueServiceCancelCallsProcedure: {RoleEdge},
	wireconnect.QueueServiceFactsProcedure:       {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceDemandProcedure:      {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceClusterProcedure:     {RoleEdge, RoleScaler, RoleQueue},
	wireconnect.QueueServiceReadPayloadProcedure: {RoleEdge},
	wireconnect.TableServicePullProcedure:        {RoleEdge, RoleScaler, RoleQueue},

	wireconnect.JobServiceChangeProcedure:        {RoleEdge, RoleScaler}, // and each change has its own role: roleOfJobChange
	wireconnect.JobServiceGetRunProcedure:        {RoleEdge},
	wireconnect.JobServiceListRunsProcedure:      {RoleEdge},
	wireconnect.JobServiceListJobsProcedure:      {RoleEdge, RoleScaler},
	wireconnect.JobServiceListSchedulesProcedure: {RoleEdge},
	wireconnect.JobServiceWorkProcedure:          {RoleScaler},

	wireconnect.WorkerServiceChangeWorkersProcedure: {RoleEdge},
	wireconnect.WorkerServiceEndWorkerCallProcedure: {RoleEdge},
	wireconnect.WorkerServiceWatchWorkersProcedure:  {RoleScaler},

	wireconnect.LogServiceReadProcedure:     {RoleEdge},
	wireconnect.AskServiceAskProcedure:      {RoleEdge},
	wireconnect.StatsServiceHandInProcedure: {RoleEdge, RoleScaler}, // and edges report calls only: checkReport

	wireconnect.DataServiceReadDataProcedure: {RoleEdge},
	wireconnect.DataServiceReadFileProcedure: {RoleEdge},

	wireconnect.AdminServiceNodeProcedure:          {RoleQueue},
	wireconnect.AdminServiceAddMemberProcedure:     {RoleQueue},
	wireconnect.AdminServicePromoteMemberProcedure: {RoleQueue},
	wireconnect.AdminServiceRemoveMemberProcedure:  {RoleQueue},
	wireconnect.AdminServiceTransferProcedure:      {RoleQueue},
	wireconnect.AdminServiceBackupProcedure:        {RoleQueue},
}

func (roleCheck) check(ctx context.Context, procedure string) error {
	role := serve.Role(ctx)
	for _, r := range allowed[procedure] {
		if r == role {
			return nil
		}
	}
	return connect.NewError(connect.CodePermissionDenied, errors.New("role "+role+" may not call "+procedure))
}

func (g roleCheck) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		if err := g.check(ctx, r.Spec().Procedure); err != nil {
			return nil, err
		}
		return next(ctx, r)
	}
}

func (roleCheck) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (g roleCheck) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, c connect.StreamingHandlerConn) error {
		if err := g.check(ctx, c.Spec().Procedure); err != nil {
			return err
		}
		return next(ctx, c)
	}
}
