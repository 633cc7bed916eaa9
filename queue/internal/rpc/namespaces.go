package rpc

import (
	"context"
	"strings"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/namespaces"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangePreviews is the RPC by which the leading scaler records previews, and has the deleted ones erased.
func (s *Server) ChangePreviews(
	ctx context.Context, r *connect.Request[wire.ChangePreviewsRequest],
) (*connect.Response[wire.ChangePreviewsResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.namespaces.ChangePreviews(ctx, r.Msg); err != nil {
		return nil, s.toRPCError(err)
	}
	return connect.NewResponse(&wire.ChangePreviewsResponse{}), nil
}

// NotifyPreviewChanges must be registered with the node's OnChange.
func (s *Server) NotifyPreviewChanges(index uint64, changes []fsm.Change) {
	s.namespaces.OnApplied(index, changes)
}

// Namespaces implements part of httpapi.Queue.
func (l leaderAPI) Namespaces() *namespaces.Service { return l.namespaces }

// RPCError implements part of httpapi.Queue.
func (l leaderAPI) RPCError(err error) error { return l.toRPCError(err) }

// storedKeyOfCall returns the form in which a call's idempotency key is stored.
func (s *Server) storedKeyOfCall(a *wire.Accept) string {
	_, namespace, _ := strings.CutLast(a.GetWorkload(), ".")
	if e, ok := s.config.Table.Get(a.GetFunction()); ok && namespace == "" {
		isSharedWorker := e.Record.GetKind() == wire.KindWorker && e.Record.GetTrustsOtherNamespaces()
		if !isSharedWorker {
			namespace = e.Record.GetNamespace()
		}
	}
	return s.namespaces.ScopeKey(namespace, a.GetIdempotencyKey())
}

// scopeKeyOfRun gives the idempotency key of an admitted run, if any, the form in which it is stored.
func (s *Server) scopeKeyOfRun(run *wire.JobSubmit) {
	if run.GetIdempotencyKey() == "" {
		return
	}
	var binding *wire.JobBinding
	s.config.Node.View(func(m *fsm.Machine) { binding = fsm.StateOf[*jobfsm.State](m).Config().GetBinding() })
	run.IdempotencyKey = s.namespaces.ScopeKey(job.NamespaceOf(binding, run.GetJob()), run.GetIdempotencyKey())
}
