package peers

import (
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Subscribe subscribes to the bus subjects that the edge needs, and returns a function that unsubscribes.
// Updates of the function table are not included, because TableFollower has its own subscriptions.
func (e *Edge) Subscribe() (stop func()) {
	unsubscribeFuncs := []func(){
		// A hint announces a new replica before the function table lists it.
		subscribe(e, wire.SubjectReplicaHint, func(m *wire.ReplicaHint, _ string) { e.Functions.AddHint(m) }),
		// With a hello, another edge announces that it is alive.
		subscribe(e, wire.SubjectEdgeHello, func(m *wire.EdgeHello, _ string) { e.Roster.HandleHello(m) }),
		subscribe(e, wire.SubjectLoadRequest, func(m *wire.LoadAsk, replySubject string) {
			switch {
			case m.GetEdge() == e.Name:
			case replySubject == "":
				e.LoadTracker.RequestFullReport()
			default:
				e.LoadTracker.Query(m.GetFunctions(), func(r *wire.LoadReport) error { return e.Bus.Respond(replySubject, r) })
			}
		}),
		subscribe(e, wire.SubjectAttempts, func(m *wire.AttemptsAsk, replySubject string) {
			switch {
			case m.GetEdge() == e.Name:
			case m.GetWithStatus():
				_ = e.Bus.Respond(replySubject, e.statusReply(m.GetFunction())) // best effort
			default:
				_ = e.Bus.Respond(replySubject, e.RecentAttempts.Find(m)) // best effort
			}
		}),
		subscribe(e, wire.SubjectEventShare+"."+e.Roster.Incarnation, e.EventPublisher.HandleShare),
		e.Bus.OnReconnect(e.LoadTracker.RequestFullReport), // scalers may have missed reports
	}
	return func() {
		for _, stop := range unsubscribeFuncs {
			stop()
		}
	}
}

// subscribe decodes each message on a bus subject and passes it to handle, until stop is called.
func subscribe[M any, P interface {
	*M
	proto.Message
}](e *Edge, subject string, handle func(m P, replySubject string),
) (stop func()) {
	stop, err := e.Bus.Subscribe(subject, func(raw []byte, replySubject string) {
		m := P(new(M))
		if err := proto.Unmarshal(raw, m); err != nil {
			e.Log.Warn("invalid bus message", "subject", subject, "err", err)
			return
		}
		handle(m, replySubject)
	})
	if err != nil { // only if the bus connection is closed, in which case TableFollower fails too
		e.Log.Error("bus subscription failed", "subject", subject, "err", err)
		return func() {}
	}
	return stop
}
