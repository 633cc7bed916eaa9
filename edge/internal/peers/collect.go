package peers

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// clientsTimeout is how long the other edges have to name a function's clients.
const clientsTimeout = 500 * time.Millisecond

// statusReply is this edge's reply to a request for its status. If function is not empty, it also lists the clients
// that have woken that function, have called it last, and hold connections to it.
func (e *Edge) statusReply(function string) *wire.Attempts {
	reply := &wire.Attempts{Status: e.ProcessStatus()}
	if f, ok := e.Functions.Get(function); ok {
		reply.Holders = f.Holders()
		reply.WakingCall = f.WakingCall()
		reply.LastCall = f.LastCall()
	}
	return reply
}

// CollectClients returns what each edge knows about the clients of a function, as far as the edges respond in time.
func (e *Edge) CollectClients(ctx context.Context, function string) []*wire.Attempts {
	replies := []*wire.Attempts{e.statusReply(function)}
	request := &wire.AttemptsAsk{Edge: e.Name, Function: function, WithStatus: true}
	responses, _ := e.queryKnownEdges(ctx, wire.SubjectAttempts, request, clientsTimeout) // a partial list is useful too
	for _, response := range responses {
		if reply := new(wire.Attempts); proto.Unmarshal(response, reply) == nil {
			replies = append(replies, reply)
		}
	}
	return replies
}

// CollectAttempts returns the recent delivery attempts of all edges that match query. If it returns an error, the list
// is incomplete.
func (e *Edge) CollectAttempts(ctx context.Context, query *wire.AttemptsAsk) ([]*wire.Attempt, error) {
	return e.RecentAttempts.FindOnAllEdges(ctx, query, e.queryOtherEdges)
}

// CollectRequestLines returns, by call ID, an attempt with the method and path of each call that an edge still knows.
func (e *Edge) CollectRequestLines(ctx context.Context, calls [][]byte) map[string]*wire.Attempt {
	return e.RecentAttempts.FindRequestLines(ctx, calls, e.queryKnownEdges)
}

// FlushStats returns once all edges and the leading scaler have submitted their latest statistics, or after a timeout.
func (e *Edge) FlushStats(ctx context.Context) {
	statsreport.FlushAll(ctx, e.Bus, len(e.Roster.Peers())+2) // +2 for this edge and the leading scaler
}

// queryOtherEdges sends a request on the bus and collects the replies of the other edges, if there are any.
func (e *Edge) queryOtherEdges(
	ctx context.Context, subject string, m proto.Message, timeout time.Duration,
) ([][]byte, error) {
	if len(e.Roster.Peers()) == 0 {
		return nil, nil
	}
	return e.Bus.RequestMany(ctx, subject, m, timeout)
}

// queryKnownEdges is like queryOtherEdges, but returns as soon as there is a response for each edge in the roster.
func (e *Edge) queryKnownEdges(
	ctx context.Context, subject string, m proto.Message, timeout time.Duration,
) (responses [][]byte, err error) {
	peerCount := len(e.Roster.Peers())
	if peerCount == 0 {
		return nil, nil
	}
	received := make(chan []byte, peerCount)
	unsubscribe, err := e.Bus.RequestStream(subject, m, func(response []byte, _ error) {
		select {
		case received <- response:
		default:
		}
	})
	if err != nil {
		return nil, err
	}
	defer unsubscribe()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for len(responses) < peerCount {
		select {
		case response := <-received:
			responses = append(responses, response)
		case <-ctx.Done():
			return responses, nil
		}
	}
	return responses, nil
}
