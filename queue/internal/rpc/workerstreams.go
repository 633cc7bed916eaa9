package rpc

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	streamfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// subscriptionPollInterval is how often AwaitWorkerStreams reads the state.
const subscriptionPollInterval = 10 * time.Millisecond

// checkWorkerStreams reports whether a worker's subscriptions conflict with the streams that exist, or else why the
// worker must register later. Both results are zero if it may register. namespace is the worker's real one.
func (s *Server) checkWorkerStreams(
	m *fsm.Machine, d streams.Directory, f *wire.WorkerFunction, namespace string,
) (hasConflict bool, retryReason string) {
	state := fsm.StateOf[*streamfsm.State](m)
	if state == nil {
		return false, ""
	}
	if !f.GetListsStreams() {
		// An older edge would pass private messages and credentials on to an external worker.
		if slices.ContainsFunc(state.Streams(), func(stream *streamfsm.Stream) bool {
			_, isSubscribed := stream.Subscription(f.GetName())
			return isSubscribed
		}) {
			return false, "the function subscribes to a stream, and the edge runs an older release"
		}
		return false, ""
	}
	// The registration would end the subscription, and with it the backlog of an absent worker.
	if f.GetHolder() == wire.ExternalWorkerHolder && declaresPrivateStream(state, f.GetName()) {
		return false, "the name is not available to external workers"
	}
	spec, _ := function.Decode(f.GetSpecification()) // the scaler reports an invalid one as the function's problem
	for _, wanted := range spec.SubscribeStreams {
		stream := state.Stream(d.SubscribedName(f.GetName(), namespace, wanted))
		isPrivate := spec.VisibilityOnJoining(wanted, stream != nil && stream.Info().Private) != function.Public
		joinsPublicStream := stream != nil && !stream.Info().Private && !isPrivate
		switch {
		case spec.JoinsStreamsOnly && !joinsPublicStream:
			// The reason must not reveal that a private stream exists. The refusal is temporary also because a
			// replica that has just started is taken for external.
			return false, "an external worker may subscribe only to public streams that exist"
		case stream != nil && stream.RefusalReason(isPrivate, s.streamNamespace(f.GetNamespace())) != "":
			return true, ""
		}
	}
	return false, ""
}

// declaresPrivateStream reports whether a function has subscribed itself to a private stream.
func declaresPrivateStream(state *streamfsm.State, name string) bool {
	return slices.ContainsFunc(state.Streams(), func(stream *streamfsm.Stream) bool {
		return stream.Info().Private && stream.IsDeclaredBy(name)
	})
}

// streamNamespace returns the namespace whose private streams a worker in the given namespace may use. The worker has
// no record yet, so it asks that of another function there, such as the one whose replica the worker is.
func (s *Server) streamNamespace(namespace string) string {
	if namespace == "" {
		return ""
	}
	for _, entry := range s.config.Table.All() {
		if entry.Record.GetNamespace() == namespace {
			return streams.NamespaceOf(entry.Record)
		}
	}
	return namespace
}

// AwaitWorkerStreams is the RPC that waits until a registered function of workers is subscribed to all of its
// streams. Subscriptions follow the function table, so they start a moment after the registration.
func (s *Server) AwaitWorkerStreams(
	ctx context.Context, r *connect.Request[wire.AwaitWorkerStreamsRequest],
) (*connect.Response[wire.AwaitWorkerStreamsResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return nil, s.toRPCError(err)
	}
	resp := &wire.AwaitWorkerStreamsResponse{Verdict: wire.WorkerVerdict_WORKER_VERDICT_REGISTERED}
	f := r.Msg.GetFunction()
	spec, err := function.Decode(f.GetSpecification())
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	ctx, cancel = context.WithTimeout(ctx, wire.WorkerStreamsTimeout)
	defer cancel()
	for {
		var isSubscribed, hasConflict bool
		s.config.Node.View(func(m *fsm.Machine) {
			isSubscribed = isSubscribedToAll(m, f.GetName(), spec.SubscribeStreams)
		})
		if isSubscribed {
			return connect.NewResponse(resp), nil
		}
		if notify.Sleep(ctx, subscriptionPollInterval) {
			continue
		}
		// Another subscriber may have created a stream since the registration was checked.
		if entry, ok := s.config.Table.Get(f.GetName()); ok && f != nil {
			f.Namespace = streams.NamespaceOf(entry.Record)
			s.config.Streams.View(func(m *fsm.Machine, d streams.Directory) {
				hasConflict, _ = s.checkWorkerStreams(m, d, f, entry.Record.GetNamespace())
			})
		}
		resp = &wire.AwaitWorkerStreamsResponse{RetryReason: "the worker's subscriptions have not started yet"}
		for _, refusal := range s.config.Streams.AllRefusals() {
			if refusal.Function == f.GetName() && !spec.JoinsStreamsOnly {
				resp.RetryReason = refusal.Reason
			}
		}
		if hasConflict {
			resp.Verdict = wire.WorkerVerdict_WORKER_VERDICT_STREAM_CONFLICT
		}
		return connect.NewResponse(resp), nil
	}
}

func isSubscribedToAll(m *fsm.Machine, name string, wanted []function.StreamSubscription) bool {
	state := fsm.StateOf[*streamfsm.State](m)
	isActive := func(stream *streamfsm.Stream) bool {
		subscription, _ := stream.Subscription(name)
		return subscription.Active
	}
	for _, w := range wanted {
		if !slices.ContainsFunc(state.Namesakes(w.Name), isActive) {
			return false
		}
	}
	return true
}
